//! Listeners: their sockets, the file descriptor store, TLS and the accept loop.

mod fd_store;
pub(super) mod kind;
pub(super) mod socket;
pub(super) mod tls;

use std::net::SocketAddr;
use std::time::Duration;

use futures::FutureExt;
use socket2::Socket;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::shutdown::ActiveRequests;
pub use fd_store::FdStore;
pub(super) use fd_store::close_unclaimed;
use kind::ListenerKind;

/// Delay after `accept` fails, which usually means that file descriptors ran out.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);

/// A listener that is handed to a worker. It is closed when `open` becomes false.
pub(super) struct OpenedListener {
    pub(super) kind: ListenerKind,
    pub(super) socket: Socket,
    pub(super) open: watch::Receiver<bool>,
}

/// Accepts connections until the listener is closed. Accepted connections stay open.
pub(super) async fn accept(
    opened: OpenedListener,
    in_flight: &ActiveRequests,
    fd_store: &FdStore,
    serve: impl Fn(TcpStream, SocketAddr),
) {
    let OpenedListener {
        kind,
        socket,
        mut open,
    } = opened;
    let listener = match TcpListener::from_std(socket.into()) {
        Ok(listener) => listener,
        Err(error) => {
            return tracing::error!(%error, purpose = ?kind, "failed to register listener");
        }
    };
    loop {
        let accepted = tokio::select! {
            biased;
            _ = open.changed() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, peer)) => serve(stream, peer),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_AFTER).await,
        }
    }
    if in_flight.is_shutting_down() && fd_store.is_available() {
        // Leave queued connections in the kernel for the next daemon.
        return;
    }
    if let Some(name) = kind.stored_as() {
        fd_store.remove(&name);
    }
    // Serve queued connections, since their clients already consider them open.
    while let Some(Ok((stream, peer))) = listener.accept().now_or_never() {
        serve(stream, peer);
    }
    // Drop the listener first: once the receiver is dropped, the address may be bound again.
    drop(listener);
    drop(open);
}
