//! One worker: a thread with its own runtime, listeners and connections. It sends each connection
//! to what serves it.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use arc_swap::ArcSwap;
use jaco_core::node::listeners::ConnectionLimits;
use jaco_core::node::trust::{ProxyHeaderPolicy, TrustedPeers};
use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_local;

use super::context::WorkerContext;
use super::l4::{tcp, udp};
use super::limits::IngressLimits;
use super::listen::purpose::Purpose;
use super::listen::{self, FdStore, OpenedListener};
use super::request::client::ClientPeer;
use super::shutdown::{ActiveRequests, ShutdownStage};
use super::table::Table;
use super::telemetry::counts::IngressCounts;
use super::telemetry::{Telemetry, access_log};
use super::{proxy_protocol, visitor};
use crate::transport::connection_slots::{ConnectionSlots, LimitedStream};

/// How often unused connections to upstreams are closed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Tasks that run between two polls of the sockets. When a thousand connections are ready at once,
/// polling more often asks the kernel again and again for what one answer holds.
const TASKS_PER_POLL: u32 = 512;

struct Worker {
    context: Rc<WorkerContext>,
    tls: Arc<ServerConfig>,
    trusted: Arc<TrustedPeers>,
    slots: Arc<ConnectionSlots>,
    /// The share of this worker, including its listening sockets.
    room: ConnectionLimits,
    fd_store: Arc<FdStore>,
}

/// What all workers have in common.
#[derive(Clone)]
pub(super) struct WorkerShared {
    pub(super) table: Arc<ArcSwap<Table>>,
    pub(super) limits: IngressLimits,
    pub(super) tls: Arc<ServerConfig>,
    pub(super) http_port: u16,
    pub(super) https_port: u16,
    pub(super) trusted: Arc<TrustedPeers>,
    /// The share of one worker.
    pub(super) room: ConnectionLimits,
    pub(super) counts: Arc<IngressCounts>,
    pub(super) is_counting: bool,
    pub(super) stage: watch::Receiver<ShutdownStage>,
    pub(super) fd_store: Arc<FdStore>,
}

/// What one worker writes and other threads read.
#[derive(Clone, Default)]
pub(super) struct WorkerStats {
    pub(super) log: Arc<access_log::Buffer>,
    pub(super) in_flight: Arc<ActiveRequests>,
}

/// Starts a worker. It ends when the sender of `listeners` is dropped.
pub(super) fn start(
    number: usize,
    shared: WorkerShared,
    observed: WorkerStats,
    listeners: mpsc::UnboundedReceiver<OpenedListener>,
) -> io::Result<JoinHandle<()>> {
    let name = format!("ingress-{number}");
    thread::Builder::new().name(name).spawn(move || {
        let runtime = Builder::new_current_thread()
            .event_interval(TASKS_PER_POLL)
            .enable_all()
            .build_local(LocalOptions::default());
        match runtime {
            Ok(runtime) => runtime.block_on(run(Rc::new(Worker::new(shared, observed)), listeners)),
            Err(error) => tracing::error!(%error, "ingress worker has no runtime"),
        }
    })
}

async fn run(worker: Rc<Worker>, mut listeners: mpsc::UnboundedReceiver<OpenedListener>) {
    let context = Rc::clone(&worker.context);
    spawn_local(async move { context.pacing.run().await });
    let mut sweep = tokio::time::interval(SWEEP_INTERVAL);
    loop {
        tokio::select! {
            opened = listeners.recv() => match opened {
                Some(opened) => drop(spawn_local(serve_listener(Rc::clone(&worker), opened))),
                None => return,
            },
            _ = sweep.tick() => worker.context.sweep(),
        }
    }
}

async fn serve_listener(worker: Rc<Worker>, mut opened: OpenedListener) {
    let purpose = opened.purpose;
    if let Purpose::Udp { port, .. } = purpose {
        let (context, socket) = (Rc::clone(&worker.context), opened.socket.into());
        let served = udp::serve(context, worker.room, socket, port, &mut opened.open).await;
        return served.unwrap_or_else(|error| tracing::error!(%error, port, "UDP port lost"));
    }
    let serve = |stream, peer| worker.serve(purpose, stream, peer);
    listen::accept(opened, &worker.context.in_flight, &worker.fd_store, serve).await;
}

impl Worker {
    fn new(shared: WorkerShared, observed: WorkerStats) -> Self {
        let telemetry = Telemetry {
            counts: shared.counts,
            is_counting: shared.is_counting,
            log: observed.log,
        };
        Self {
            context: Rc::new(WorkerContext::new(
                shared.table,
                shared.limits,
                (shared.http_port, shared.https_port),
                (observed.in_flight, shared.stage),
                telemetry,
            )),
            tls: shared.tls,
            trusted: shared.trusted,
            slots: ConnectionSlots::new(shared.room.visitors),
            room: shared.room,
            fd_store: shared.fd_store,
        }
    }

    /// Whether connections of a load balancer begin with a PROXY header; none if the peer is not a
    /// load balancer. The address of a member is not trusted: its containers use it as well.
    fn preamble(&self, peer: SocketAddr) -> Option<ProxyHeaderPolicy> {
        let preamble = self.trusted.preamble(peer.ip())?;
        let table = self.context.table();
        let is_member = table.routes.members.contains(&peer.ip().to_canonical());
        (!is_member).then_some(preamble)
    }

    fn serve(self: &Rc<Self>, purpose: Purpose, stream: TcpStream, peer: SocketAddr) {
        let ports = self.context.table().routes.ports.len();
        self.slots.resize(self.room.with_ports(ports).visitors);
        let stream = self.slots.take(stream);
        let context = Rc::clone(&self.context);
        if let Purpose::Tcp { port, .. } = purpose {
            drop(spawn_local(tcp::serve(context, stream, peer, port)));
            return;
        }
        let preamble = self.preamble(peer);
        let peer = ClientPeer {
            address: peer,
            is_trusted: preamble.is_some(),
        };
        match preamble {
            Some(preamble @ (ProxyHeaderPolicy::Required | ProxyHeaderPolicy::Optional)) => {
                let is_required = preamble == ProxyHeaderPolicy::Required;
                let worker = Rc::clone(self);
                drop(spawn_local(worker.serve_balancer(
                    purpose,
                    stream,
                    peer,
                    is_required,
                )));
            }
            Some(ProxyHeaderPolicy::Off) | None if purpose == Purpose::Https => {
                let tls = Arc::clone(&self.tls);
                drop(spawn_local(visitor::serve_tls(context, tls, stream, peer)));
            }
            Some(ProxyHeaderPolicy::Off) | None => {
                drop(spawn_local(visitor::serve(context, stream, peer)));
            }
        }
    }

    /// Serves a connection that may begin with a PROXY header.
    async fn serve_balancer(
        self: Rc<Self>,
        purpose: Purpose,
        mut stream: LimitedStream<TcpStream>,
        balancer: ClientPeer,
        is_required: bool,
    ) {
        let context = Rc::clone(&self.context);
        let header = proxy_protocol::take(stream.get_mut(), is_required);
        let header = tokio::time::timeout(context.limits.header_read, header).await;
        let peer = match header.map_err(io::Error::from).flatten() {
            Ok(Some(client)) => ClientPeer {
                address: client,
                is_trusted: self.preamble(client).is_some(),
            },
            Ok(None) => balancer,
            Err(error) => {
                if error.kind() == io::ErrorKind::InvalidData {
                    let count = &context.telemetry.counts.invalid_proxy_headers;
                    count.fetch_add(1, Ordering::Relaxed);
                }
                let balancer = balancer.address;
                return tracing::debug!(%balancer, %error, "invalid PROXY header");
            }
        };
        match purpose {
            Purpose::Https => {
                let tls = Arc::clone(&self.tls);
                visitor::serve_tls(context, tls, stream, peer).await;
            }
            _ => visitor::serve(context, stream, peer).await,
        }
    }
}
