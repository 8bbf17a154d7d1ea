//! Accepts TLS connections for a gRPC server, without letting a slow or silent client block others.
//!
//! Handshakes are limited per address and in total (`jaco_core::ingress::handshakes`), and
//! connections are limited in total. At a limit, the oldest handshake or the longest-idle
//! connection is closed.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use jaco_core::ingress::handshakes::{Handshakes, Ticket};
use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;

use super::connection_slots::{ConnectionSlots, LimitedStream};
use super::pki;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of established connections that are queued for the server.
const READY_CONNECTIONS: usize = 64;
/// Delay after `accept` fails, which usually means that file descriptors ran out.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);

/// A predicate that returns true if an address belongs to a member.
pub type IsMember = Arc<dyn Fn(IpAddr) -> bool + Send + Sync>;

/// An established connection to one of our gRPC servers.
pub type AcceptedStream = LimitedStream<TlsStream<TcpStream>>;

/// The pending handshakes of one listener, with handles to abort them.
#[derive(Default)]
struct InProgress {
    handshakes: Handshakes,
    tasks: BTreeMap<Ticket, AbortHandle>,
}

/// Returns a stream of established TLS connections for `serve_with_incoming`. At most `connections`
/// are open at a time. Dropping the stream closes the listener and all its connections.
pub fn tls(
    listener: TcpListener,
    server: Arc<ArcSwap<ServerConfig>>,
    is_member: IsMember,
    connections: usize,
) -> ReceiverStream<std::io::Result<AcceptedStream>> {
    let (ready, incoming) = mpsc::channel(READY_CONNECTIONS);
    let in_progress: Arc<Mutex<InProgress>> = Arc::default();
    let slots = ConnectionSlots::new(connections);
    tokio::spawn(async move {
        while !ready.is_closed() {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = ready.closed() => break,
            };
            let (tcp, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    // File descriptors have probably run out, so wait for some to close.
                    tracing::debug!(%error, "failed to accept connection");
                    tokio::time::sleep(ACCEPT_RETRY_AFTER).await;
                    continue;
                }
            };
            let (ticket, evicted) = in_progress
                .lock()
                .handshakes
                .begin(peer.ip(), is_member(peer.ip()));
            if let Some(task) = evicted.and_then(|old| in_progress.lock().tasks.remove(&old)) {
                task.abort();
            }
            let acceptor = TlsAcceptor::from(server.load_full());
            let ready = ready.clone();
            let (slots, ended) = (Arc::clone(&slots), Arc::clone(&in_progress));
            let task = tokio::spawn(async move {
                let _ = tcp.set_nodelay(true);
                let handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(tcp)).await;
                {
                    let mut ended = ended.lock();
                    ended.handshakes.end(ticket);
                    ended.tasks.remove(&ticket);
                }
                match handshake {
                    Ok(Ok(stream)) => drop(ready.send(Ok(slots.take(stream))).await),
                    Ok(Err(error)) => tracing::debug!(%peer, %error, "TLS handshake failed"),
                    Err(_) => tracing::debug!(%peer, "TLS handshake timed out"),
                }
            });
            if !task.is_finished() {
                in_progress.lock().tasks.insert(ticket, task.abort_handle());
            }
            forget_finished(&in_progress);
        }

        slots.abort_all();
    });
    ReceiverStream::new(incoming)
}

/// Removes the handles of tasks that finished before they were registered.
fn forget_finished(in_progress: &Mutex<InProgress>) {
    let mut in_progress = in_progress.lock();
    if in_progress.tasks.len() > in_progress.handshakes.len() {
        in_progress.tasks.retain(|_, task| !task.is_finished());
    }
}

/// Information about a connection's peer, attached to each of its requests.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The socket address of the peer.
    pub address: Option<SocketAddr>,
    /// The peer's certificate, or `None` if the listener does not request one.
    pub certificate: Option<PeerCertificate>,
}

/// The identifiers of a certificate, in lower-case hex.
#[derive(Clone, Debug)]
pub struct PeerCertificate {
    /// SHA-256 of the certificate's public key.
    pub key_hash: Arc<str>,
    /// The certificate's serial number.
    pub serial: Arc<str>,
}

impl Connected for AcceptedStream {
    type ConnectInfo = Connection;

    fn connect_info(&self) -> Connection {
        let (tcp, session) = self.get_ref().get_ref();
        let shown = session.peer_certificates().and_then(<[_]>::first);
        Connection {
            address: tcp.peer_addr().ok(),
            certificate: shown.and_then(|shown| {
                Some(PeerCertificate {
                    key_hash: pki::public_key_hash(shown)?.into(),
                    serial: pki::serial(shown)?.into(),
                })
            }),
        }
    }
}

/// Returns the IP address of the peer that sent a request.
pub fn peer(extensions: &http::Extensions) -> Option<IpAddr> {
    let connection = extensions.get::<Connection>()?;
    connection.address.map(|address| address.ip())
}
