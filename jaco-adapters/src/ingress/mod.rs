//! The proxy in front of the replicas: HTTP by host and path, and TCP and UDP by published port.
//! See `docs/concepts/ingress.md`.
//!
//! A request passes through the modules in this order: `listen` accepts the connection, `client`
//! reads requests from it, `request` finds the route and a replica, and `upstream` connects to the
//! replica. `l4` serves published ports, and `telemetry` counts and logs. Each module uses only the
//! modules after it.
//!
//! Each worker is a thread with its own runtime, its own `SO_REUSEPORT` sockets and its own pool of
//! upstream connections; a connection stays on the worker that accepted it. Workers share only the
//! table, behind an atomic pointer, and a few counters. Decisions (route, replica, retry) are made
//! in `jaco_core::node::{ingress, balance, protocol}`.
//!
//! | modules | subject |
//! |---|---|
//! | `limits` | timeouts and sizes |
//! | `client::framing` | the check for request smuggling |
//! | `request::headers` | forwarded headers |
//! | `request::attempts` | retries, and the ejection of a failing replica |
//! | `upstream::http1` | the framing of responses |

mod client;
mod context;
mod deadline;
mod demand;
mod http2;
mod io;
mod l4;
mod limits;
mod listen;
mod pacing;
mod password_checks;
mod proxy_protocol;
mod request;
mod shared;
mod shutdown;
mod spelling;
mod table;
mod telemetry;
mod upstream;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use arc_swap::ArcSwap;
use async_trait::async_trait;
use jaco_core::cluster::traffic::Responses;
use jaco_core::id::{Domain, ReplicaId};
use jaco_core::ingress::listeners::ConnectionLimits;
use jaco_core::ingress::port_forwards::PortForwards;
use jaco_core::ingress::previews::PreviewClients;
use jaco_core::ingress::rate_limit::RateUsage;
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::ingress::slow_requests::SlowRequest;
use jaco_core::ingress::trust::TrustedPeers;
use jaco_core::ingress::{InFlight, RouteTable};
use jaco_core::manifest::spec::Protocol;
use jaco_core::ports::{IngressProxy, Sealer};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use tokio::sync::{mpsc, watch};

use crate::transport::listeners::{self, Listeners, Listening, Serving};
use listen::kind::ListenerKind;
use listen::{OpenedListener, socket, tls};
use shared::SharedState;
use shutdown::{GracefulShutdown, ShutdownStage};
use table::Table;
use telemetry::access_log;
use telemetry::counts::IngressCounts;
use worker::{WorkerShared, WorkerStats};

pub use limits::IngressLimits;
pub use listen::FdStore;
pub use telemetry::access_log::AccessLogOutput;

/// A node's ingress, built on hyper. Dropping it closes every listener and connection.
pub struct HyperIngress {
    control: Arc<IngressControl>,
    threads: Vec<JoinHandle<()>>,
}

/// Opens and closes listeners to match the table.
struct IngressControl {
    http: SocketAddr,
    https: SocketAddr,
    sealer: Arc<dyn Sealer>,
    counts: Arc<IngressCounts>,
    is_counting: bool,
    /// Maximum number of published ports that the open-file limit allows.
    max_ports: usize,
    table: Arc<ArcSwap<Table>>,
    shared: Arc<SharedState>,
    workers: Mutex<Vec<mpsc::UnboundedSender<OpenedListener>>>,
    shutdown: GracefulShutdown,
    fd_store: Arc<FdStore>,
    listeners: Mutex<Listeners<ListenerKind>>,
}

/// The configuration of an ingress.
#[derive(Clone)]
pub struct IngressSettings {
    /// Listen address for plain HTTP.
    pub http: SocketAddr,
    /// Listen address for HTTPS. Plain HTTP is redirected to its port.
    pub https: SocketAddr,
    /// Number of worker threads.
    pub workers: usize,
    /// Timeouts and size limits for requests and connections.
    pub limits: IngressLimits,
    /// Maximum numbers of connections and flows. At the limit, the longest-idle one is closed to
    /// admit a new one.
    pub room: ConnectionLimits,
    /// True to count responses per route, for [`HyperIngress::collector`] and `responses`.
    pub metered: bool,
    /// Load balancers whose `X-Forwarded-*` and PROXY headers are trusted.
    pub trusted: TrustedPeers,
    /// Decrypts the private keys of certificates.
    pub sealer: Arc<dyn Sealer>,
    /// Listening sockets that survive a restart of the daemon.
    pub fd_store: Arc<FdStore>,
}

impl IngressSettings {
    /// Creates settings with one worker per core, the default limits, a budget of a million file
    /// descriptors and no stored sockets.
    pub fn new(http: SocketAddr, https: SocketAddr, sealer: Arc<dyn Sealer>) -> Self {
        Self {
            http,
            https,
            workers: std::thread::available_parallelism().map_or(1, usize::from),
            limits: IngressLimits::default(),
            room: ConnectionLimits::of(1 << 20),
            metered: false,
            trusted: TrustedPeers::default(),
            sealer,
            fd_store: Arc::default(),
        }
    }
}

impl HyperIngress {
    /// Starts the workers, with no listeners yet. Must be called within a tokio runtime, which is
    /// used to retry listeners that failed to open.
    ///
    /// # Errors
    ///
    /// Fails if TLS cannot be configured.
    pub fn start(settings: IngressSettings) -> std::io::Result<Self> {
        Self::start_with_log(settings, AccessLogOutput::Events)
    }

    /// Starts the ingress like [`Self::start`], with another destination for its access log.
    ///
    /// # Errors
    ///
    /// Fails if TLS cannot be configured.
    pub fn start_with_log(
        settings: IngressSettings,
        log: AccessLogOutput,
    ) -> std::io::Result<Self> {
        let table = Arc::new(ArcSwap::from_pointee(Table::default()));
        let tls = tls::config(Arc::clone(&table)).map_err(std::io::Error::other)?;
        let (stage, stages) = watch::channel(ShutdownStage::default());
        let workers = settings.workers.max(1);
        let shared = WorkerShared {
            table: Arc::clone(&table),
            limits: settings.limits,
            tls,
            http_port: settings.http.port(),
            https_port: settings.https.port(),
            state: Arc::new(SharedState::new(settings.trusted)),
            room: settings.room.per_worker(workers),
            counts: Arc::default(),
            is_counting: settings.metered,
            stage: stages,
            fd_store: Arc::clone(&settings.fd_store),
        };
        let mut senders = Vec::new();
        let mut in_flight = Vec::new();
        let mut logs = Vec::new();
        let mut threads = Vec::new();
        for number in 0..workers {
            let (sender, receiver) = mpsc::unbounded_channel();
            let observed = WorkerStats::default();
            match worker::start(number, shared.clone(), observed.clone(), receiver) {
                Ok(thread) => {
                    senders.push(sender);
                    in_flight.push(observed.in_flight);
                    logs.push(Arc::downgrade(&observed.log));
                    threads.push(thread);
                }
                Err(error) => tracing::error!(%error, number, "failed to start ingress worker"),
            }
        }
        access_log::start(logs, Arc::clone(&shared.counts), log)?;
        let control = Arc::new(IngressControl {
            http: settings.http,
            https: settings.https,
            sealer: settings.sealer,
            max_ports: shared.room.max_ports(),
            counts: shared.counts,
            is_counting: settings.metered,
            table,
            shared: shared.state,
            workers: Mutex::new(senders),
            shutdown: GracefulShutdown::new(stage, in_flight),
            fd_store: settings.fd_store,
            listeners: Mutex::default(),
        });
        tokio::spawn(listeners::retry(Arc::downgrade(&control)));
        tokio::spawn(listen::close_unclaimed(Arc::downgrade(&control.fd_store)));
        Ok(Self { control, threads })
    }

    /// Returns a Prometheus collector for the ingress's counters.
    pub fn collector(&self) -> Box<dyn Collector> {
        Box::new(Arc::clone(&self.control.counts))
    }

    /// Returns the HTTP listen address, or `None` while no domain is routed.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.control.listeners().address(ListenerKind::Http)
    }

    /// Returns the HTTPS listen address, or `None` while no route is served over TLS.
    pub fn https_address(&self) -> Option<SocketAddr> {
        self.control.listeners().address(ListenerKind::Https)
    }
}

#[async_trait]
impl IngressProxy for HyperIngress {
    fn publish(&self, table: Arc<RouteTable>) {
        self.control.publish(table);
    }

    fn confine_previews(&self, clients: &PreviewClients) {
        let control = &self.control;
        // This lock orders all changes of the table.
        let _listeners = control.listeners();
        let current = control.table.load();

        if current.previews != *clients {
            let mut table = control.next_table(Arc::clone(&current.routes));
            table.previews = clients.clone();
            control.table.store(Arc::new(table));
        }
    }

    fn ports_for_previews(&self) -> BTreeSet<u16> {
        let open = self.http_address().into_iter().chain(self.https_address());

        open.filter(|address| address.ip().is_unspecified())
            .map(|address| address.port())
            .collect()
    }

    fn set_port_sources(&self, forwards: Option<&PortForwards>) {
        self.control
            .shared
            .port_sources
            .store(forwards.cloned().map(Arc::new));
    }

    fn open_ports(&self) -> Option<BTreeSet<(u16, Protocol)>> {
        let listeners = self.control.listeners();
        if matches!(self.control.shutdown.stage(), ShutdownStage::Closing) {
            return None;
        }

        let table = self.control.table.load();
        let ports = table.routes.ports.keys().copied();
        Some(
            ports
                .filter(|&(port, protocol)| {
                    listeners
                        .address(port_listener(port, protocol, false))
                        .is_some()
                })
                .collect(),
        )
    }

    fn in_flight(&self, replica: &ReplicaId) -> InFlight {
        self.control.table.load().in_flight(replica)
    }

    fn failed_listeners(&self) -> Vec<(String, String)> {
        self.control.failed()
    }

    fn responses(&self) -> BTreeMap<String, Responses> {
        self.control.counts.responses()
    }

    fn slow_requests(&self) -> Vec<SlowRequest> {
        self.control.counts.slow.lock().list()
    }

    fn take_response_samples(&self) -> ResponseSamples {
        std::mem::take(&mut self.control.shared.samples.lock())
    }

    fn take_rate_usage(&self) -> Vec<RateUsage> {
        self.control.shared.rate_limits.take_usage()
    }

    fn add_rate_usage(&self, usage: &[RateUsage]) {
        self.control.shared.rate_limits.add_usage(usage);
    }

    async fn demanded_host(&self) -> Domain {
        self.control.shared.handshakes.next_host().await
    }

    fn resume_handshakes(&self, host: &Domain) {
        self.control.shared.handshakes.resume(host);
    }

    async fn finish_requests(&self, grace: Duration) {
        self.control.shutdown.drain(grace).await;
    }

    async fn leave(&self, grace: Duration) {
        let control = &self.control;
        control.shutdown.drain(grace).await;
        control.shutdown.enter(ShutdownStage::Closing);
        control.reconcile(&mut control.listeners());
        control.shutdown.close().await;
    }
}

impl Drop for HyperIngress {
    fn drop(&mut self) {
        self.control.workers.lock().clear();
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

impl Serving for IngressControl {
    type Key = ListenerKind;

    fn shared(&self) -> &Mutex<Listeners<ListenerKind>> {
        &self.listeners
    }

    fn reconcile(&self, listeners: &mut Listeners<ListenerKind>) {
        let wanted = match self.shutdown.stage() {
            ShutdownStage::Closing => BTreeSet::new(),
            ShutdownStage::Serving | ShutdownStage::Draining => wanted(&self.table.load()),
        };
        let is_port =
            |kind: ListenerKind| !matches!(kind, ListenerKind::Http | ListenerKind::Https);
        let open = wanted.iter().filter(|it| listeners.address(**it).is_some());
        let mut ports = open.filter(|it| is_port(**it)).count();
        listeners.reconcile(&wanted, |kind| {
            if is_port(kind) && ports >= self.max_ports {
                return Err(std::io::Error::other(format!(
                    "the open-file limit allows only {ports} published ports; raise LimitNOFILE"
                )));
            }
            let listening = self.open(kind)?;
            ports += usize::from(is_port(kind));
            Ok(listening)
        });
    }

    fn address(&self, kind: ListenerKind) -> SocketAddr {
        match kind {
            ListenerKind::Http => self.http,
            ListenerKind::Https => self.https,
            ListenerKind::Tcp { port, is_local } | ListenerKind::Udp { port, is_local } => {
                let host = if is_local {
                    IpAddr::V4(Ipv4Addr::LOCALHOST)
                } else {
                    IpAddr::V6(Ipv6Addr::UNSPECIFIED)
                };
                SocketAddr::new(host, port)
            }
        }
    }
}

impl IngressControl {
    fn publish(&self, routes: Arc<RouteTable>) {
        let mut listeners = self.listeners();
        self.table.store(Arc::new(self.next_table(routes)));
        self.shared.published.notify_waiters();
        self.counts.remove_unused();
        self.reconcile(&mut listeners);
    }

    fn next_table(&self, routes: Arc<RouteTable>) -> Table {
        let counts = self.is_counting.then_some(&*self.counts);
        let mut table = Table::new(routes, &self.table.load(), &*self.sealer, counts);
        table.port_sources = self.shared.port_sources.load_full();
        table
    }

    fn open(&self, kind: ListenerKind) -> std::io::Result<Listening> {
        let workers = self.workers.lock();
        let addresses = socket::addresses(self.address(kind));
        let name = kind.stored_as();
        let mut sockets = name
            .as_ref()
            .map_or_else(Vec::new, |name| self.fd_store.take(name, &addresses));
        for address in addresses {
            if sockets.iter().any(|it| socket::is_at(it, address)) {
                continue;
            }
            let new = socket::bind(kind, address, workers.len())?;
            if let Some(name) = &name {
                self.fd_store.add(name, &new);
            }
            sockets.extend(new);
        }
        let Some(first) = sockets.first() else {
            return Err(std::io::Error::other("no ingress worker is running"));
        };
        let address = socket::address(first)?;
        let (open, closing) = watch::channel(true);
        for (worker, socket) in workers.iter().cycle().zip(sockets) {
            let open = closing.clone();
            // If a worker has exited, its socket is closed and the others get its share.
            let _ = worker.send(OpenedListener { kind, socket, open });
        }
        Ok(Listening { address, open })
    }
}

/// Returns the listeners that a table requires.
fn wanted(table: &Table) -> BTreeSet<ListenerKind> {
    let routes = &table.routes;
    let ports = routes.ports.iter();
    let ports =
        ports.map(|(&(port, protocol), route)| port_listener(port, protocol, route.is_local));
    let mut wanted: BTreeSet<_> = ports.collect();
    if routes.needs_http() {
        wanted.insert(ListenerKind::Http);
    }
    if table.has_certificates() || table.has_on_demand {
        wanted.insert(ListenerKind::Https);
    }
    wanted
}

fn port_listener(port: u16, protocol: Protocol, is_local: bool) -> ListenerKind {
    match protocol {
        Protocol::Tcp => ListenerKind::Tcp { port, is_local },
        Protocol::Udp => ListenerKind::Udp { port, is_local },
    }
}
