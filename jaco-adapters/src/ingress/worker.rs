//! An ingress worker: a thread with its own runtime, listeners and connections. It dispatches each
//! connection to the matching protocol handler.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use arc_swap::ArcSwap;
use jaco_core::ingress::listeners::ConnectionLimits;
use jaco_core::ingress::trust::ProxyHeaderPolicy;
use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_local;

use super::context::WorkerContext;
use super::l4::{tcp, udp};
use super::limits::IngressLimits;
use super::listen::kind::ListenerKind;
use super::listen::{self, FdStore, OpenedListener};
use super::request::connection::ClientPeer;
use super::shared::SharedState;
use super::shutdown::{ActiveRequests, ShutdownStage};
use super::table::Table;
use super::telemetry::counts::IngressCounts;
use super::telemetry::{Telemetry, access_log};
use super::{client, proxy_protocol};
use crate::transport::connection_slots::{ConnectionSlots, LimitedStream};

/// Interval between sweeps of idle upstream connections.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Number of tasks that run between two polls of the sockets. When a thousand connections are ready
/// at once, polling more often only repeats system calls without finding new events.
const TASKS_PER_POLL: u32 = 512;

struct Worker {
    context: Rc<WorkerContext>,
    tls: Arc<ServerConfig>,
    slots: Arc<ConnectionSlots>,
    /// This worker's share of the limits, including its listening sockets.
    room: ConnectionLimits,
    fd_store: Arc<FdStore>,
}

/// Settings and state shared by all workers.
#[derive(Clone)]
pub(super) struct WorkerShared {
    pub(super) table: Arc<ArcSwap<Table>>,
    pub(super) limits: IngressLimits,
    pub(super) tls: Arc<ServerConfig>,
    pub(super) http_port: u16,
    pub(super) https_port: u16,
    pub(super) state: Arc<SharedState>,
    /// Each worker's share of the limits.
    pub(super) room: ConnectionLimits,
    pub(super) counts: Arc<IngressCounts>,
    pub(super) is_counting: bool,
    pub(super) stage: watch::Receiver<ShutdownStage>,
    pub(super) fd_store: Arc<FdStore>,
}

/// State that one worker writes and other threads read.
#[derive(Clone, Default)]
pub(super) struct WorkerStats {
    pub(super) log: Arc<access_log::Buffer>,
    pub(super) in_flight: Arc<ActiveRequests>,
}

/// Spawns a worker, which exits when the sender of `listeners` is dropped.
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
            Err(error) => {
                tracing::error!(%error, "failed to start the runtime of an ingress worker");
            }
        }
    })
}

async fn run(worker: Rc<Worker>, mut listeners: mpsc::UnboundedReceiver<OpenedListener>) {
    let context = Rc::clone(&worker.context);
    spawn_local(async move { context.pacing.run().await });
    let mut close_idle = tokio::time::interval(SWEEP_INTERVAL);
    loop {
        tokio::select! {
            opened = listeners.recv() => match opened {
                Some(opened) => drop(spawn_local(serve_listener(Rc::clone(&worker), opened))),
                None => return,
            },
            _ = close_idle.tick() => worker.context.close_idle(),
        }
    }
}

async fn serve_listener(worker: Rc<Worker>, mut opened: OpenedListener) {
    let kind = opened.kind;
    if let ListenerKind::Udp { port, .. } = kind {
        let (context, socket) = (Rc::clone(&worker.context), opened.socket.into());
        let served = udp::serve(context, worker.room, socket, port, &mut opened.open).await;
        return served.unwrap_or_else(|error| tracing::error!(%error, port, "UDP listener failed"));
    }
    let serve = |stream, peer| worker.serve(kind, stream, peer);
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
                (shared.table, shared.state),
                shared.limits,
                (shared.http_port, shared.https_port),
                (observed.in_flight, shared.stage),
                telemetry,
            )),
            tls: shared.tls,
            slots: ConnectionSlots::new(shared.room.visitors),
            room: shared.room,
            fd_store: shared.fd_store,
        }
    }

    fn proxy_header_policy(&self, peer: SocketAddr) -> Option<ProxyHeaderPolicy> {
        let context = &self.context;
        (context.shared).proxy_header_policy(&context.table(), peer.ip())
    }

    fn serve(self: &Rc<Self>, kind: ListenerKind, stream: TcpStream, peer: SocketAddr) {
        let ports = self.context.table().routes.ports.len();
        self.slots.resize(self.room.with_ports(ports).visitors);
        let stream = self.slots.take(stream);
        let context = Rc::clone(&self.context);
        if let ListenerKind::Tcp { port, .. } = kind {
            drop(spawn_local(tcp::serve(context, stream, peer, port)));
            return;
        }
        let policy = self.proxy_header_policy(peer);
        let peer = ClientPeer {
            address: peer,
            is_trusted: policy.is_some(),
        };
        match policy {
            Some(ProxyHeaderPolicy::Required) => {
                drop(spawn_local(
                    Rc::clone(self).serve_balancer(kind, stream, peer),
                ));
            }
            Some(ProxyHeaderPolicy::Off) | None if kind == ListenerKind::Https => {
                let tls = Arc::clone(&self.tls);
                drop(spawn_local(client::serve_tls(context, tls, stream, peer)));
            }
            Some(ProxyHeaderPolicy::Off) | None => {
                drop(spawn_local(client::serve(context, stream, peer)));
            }
        }
    }

    /// Serves a connection that begins with a PROXY header.
    async fn serve_balancer(
        self: Rc<Self>,
        kind: ListenerKind,
        mut stream: LimitedStream<TcpStream>,
        balancer: ClientPeer,
    ) {
        let context = Rc::clone(&self.context);
        let header = proxy_protocol::take(stream.get_mut());
        let header = tokio::time::timeout(context.limits.header_read, header).await;
        let peer = match header.map_err(io::Error::from).flatten() {
            Ok(Some(client)) => ClientPeer {
                address: client,
                is_trusted: self.proxy_header_policy(client).is_some(),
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
        match kind {
            ListenerKind::Https => {
                let tls = Arc::clone(&self.tls);
                client::serve_tls(context, tls, stream, peer).await;
            }
            _ => client::serve(context, stream, peer).await,
        }
    }
}
