//! Accepting TLS connections for a gRPC server. No slow or silent client holds up another.
//!
//! Handshakes are limited per address and in total (`jaco_core::node::handshakes`), connections in
//! total; above the limit, the oldest handshake or the connection idle longest is closed.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use jaco_core::node::handshakes::{Handshakes, Ticket};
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
/// Finished handshakes that wait for the server to take them.
const READY_CONNECTIONS: usize = 64;
/// How long an accept loop rests that found no descriptor free.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);

/// Says whether an address is a member's.
pub type IsMember = Arc<dyn Fn(IpAddr) -> bool + Send + Sync>;

/// What a gRPC server of ours accepts.
pub type AcceptedStream = LimitedStream<TlsStream<TcpStream>>;

/// The handshakes of one listener, and how each is given up.
#[derive(Default)]
struct InProgress {
    handshakes: Handshakes,
    tasks: BTreeMap<Ticket, AbortHandle>,
}

/// The connections that finished their handshake, for `serve_with_incoming`; at most `connections`
/// at once.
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
                () = ready.closed() => return,
            };
            let (tcp, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    // Out of file descriptors, most likely; let some close.
                    tracing::debug!(%error, "accept");
                    tokio::time::sleep(ACCEPT_RETRY_AFTER).await;
                    continue;
                }
            };
            let (ticket, given_up) = in_progress
                .lock()
                .handshakes
                .begin(peer.ip(), is_member(peer.ip()));
            if let Some(task) = given_up.and_then(|old| in_progress.lock().tasks.remove(&old)) {
                task.abort();
            }
            let acceptor = TlsAcceptor::from(server.load_full());
            let ready = ready.clone();
            let (slots, ended) = (Arc::clone(&slots), Arc::clone(&in_progress));
            let task = tokio::spawn(async move {
                let _ = tcp.set_nodelay(true);
                let shaken = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(tcp)).await;
                {
                    let mut ended = ended.lock();
                    ended.handshakes.end(ticket);
                    ended.tasks.remove(&ticket);
                }
                match shaken {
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
    });
    ReceiverStream::new(incoming)
}

/// A task that ended before it was noted leaves its note behind.
fn forget_finished(in_progress: &Mutex<InProgress>) {
    let mut in_progress = in_progress.lock();
    if in_progress.tasks.len() > in_progress.handshakes.len() {
        in_progress.tasks.retain(|_, task| !task.is_finished());
    }
}

/// The other end of a connection, for the requests that come over it.
#[derive(Clone, Debug)]
pub struct Connection {
    /// Where it came from.
    pub address: Option<SocketAddr>,
    /// What its certificate is known by; absent where none was asked for.
    pub certificate: Option<PeerCertificate>,
}

/// What a certificate is known by, lower-case hex.
#[derive(Clone, Debug)]
pub struct PeerCertificate {
    /// SHA-256 of its public key.
    pub key_hash: Arc<str>,
    /// Its serial.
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

/// The host at the other end, from a request.
pub fn peer(extensions: &http::Extensions) -> Option<IpAddr> {
    let connection = extensions.get::<Connection>()?;
    connection.address.map(|address| address.ip())
}
