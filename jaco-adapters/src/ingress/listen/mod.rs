//! Listeners: their sockets, those that survive a restart, TLS, and the loop that accepts.

mod fd_store;
pub(super) mod purpose;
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
use purpose::Purpose;

/// After `accept` failed, most likely because file descriptors have run out.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);

/// A listener on its way to its worker. It is closed when `open` becomes false.
pub(super) struct OpenedListener {
    pub(super) purpose: Purpose,
    pub(super) socket: Socket,
    pub(super) open: watch::Receiver<bool>,
}

/// Accepts until the listener is closed. Its connections live on.
pub(super) async fn accept(
    opened: OpenedListener,
    in_flight: &ActiveRequests,
    fd_store: &FdStore,
    serve: impl Fn(TcpStream, SocketAddr),
) {
    let OpenedListener {
        purpose,
        socket,
        mut open,
    } = opened;
    let listener = match TcpListener::from_std(socket.into()) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, ?purpose, "listener lost"),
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
        // Connections in the kernel's queue wait there for the next daemon.
        return;
    }
    if let Some(name) = purpose.stored_as() {
        fd_store.remove(&name);
    }
    // For the client, a connection in the kernel's queue is open.
    while let Some(Ok((stream, peer))) = listener.accept().now_or_never() {
        serve(stream, peer);
    }
    // In this order: whoever sees the receiver gone may open the address again.
    drop(listener);
    drop(open);
}
