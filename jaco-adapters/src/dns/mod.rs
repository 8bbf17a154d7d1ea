//! The DNS responder on each bridge's gateway, and its forwarder. See
//! `docs/concepts/networking.md`.
//!
//! One thread with its own runtime owns every socket, so queries need no locks.
//! `jaco_core::node::{dns, forward}` decides the answers and the order of upstreams; hickory parses
//! and encodes the messages.

mod batch;
mod cache;
mod exchange;
mod forwarder;
mod forwarders;
mod listener;
mod lookup;
mod message;
mod pending;
mod providers;
mod responder;
mod served;

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use arc_swap::ArcSwap;
use jaco_core::discovery::Zones;
use jaco_core::network::firewall::dns::{DNS_PORT, RESPONDER_PORT};
use jaco_core::ports::{DnsResponder, Meter};
use parking_lot::Mutex;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{mpsc, watch};

use crate::transport::listeners::{self, Listeners, Listening, Serving};
use forwarders::Forwarders;
use listener::GatewaySockets;
use responder::Responder;
use served::ServedZones;

pub use lookup::UpstreamLookup;
pub use providers::{ProviderAccounts, provider};

/// The configuration of a responder.
#[derive(Clone)]
pub struct DnsSettings {
    /// The port to listen on at every gateway. With [`RESPONDER_PORT`], port 53 stays free.
    pub port: u16,
    /// Upstream resolvers, in order of preference.
    pub upstreams: Vec<SocketAddr>,
    /// Timeout of a query to one upstream.
    pub timeout: Duration,
    /// The meter that counts queries.
    pub meter: Arc<dyn Meter>,
}

/// A node's DNS responder, built on hickory. Dropping it closes every listener.
pub struct HickoryDns {
    control: Arc<DnsControl>,
    thread: Option<JoinHandle<()>>,
}

/// Opens and closes listeners to match the gateways in the zones.
struct DnsControl {
    port: u16,
    served: Arc<ArcSwap<ServedZones>>,
    /// Channel to the DNS thread, or `None` while the responder is being dropped.
    worker: Mutex<Option<mpsc::UnboundedSender<GatewaySockets>>>,
    listeners: Mutex<Listeners<Ipv4Addr>>,
}

impl HickoryDns {
    /// Starts the responder with no zones and therefore no listeners.
    ///
    /// # Errors
    ///
    /// Fails if the thread cannot be spawned.
    pub fn start(settings: DnsSettings) -> std::io::Result<Self> {
        let (sender, gateways) = mpsc::unbounded_channel();
        let control = Arc::new(DnsControl {
            port: settings.port,
            served: Arc::default(),
            worker: Mutex::new(Some(sender)),
            listeners: Mutex::default(),
        });
        let served = Arc::clone(&control.served);
        let thread = start(settings, served, gateways, Arc::downgrade(&control))?;
        Ok(Self {
            control,
            thread: Some(thread),
        })
    }
}

impl DnsResponder for HickoryDns {
    fn publish(&self, zones: Arc<Zones>) {
        let mut listeners = self.control.listeners();
        let served = &self.control.served;
        served.store(Arc::new(served.load().with(zones)));
        self.control.reconcile(&mut listeners);
    }

    fn was_named(&self, address: Ipv4Addr) -> bool {
        self.control.served.load().was_returned(address)
    }

    fn needs_redirect(&self) -> bool {
        self.control.port == RESPONDER_PORT
    }

    fn failed_listeners(&self) -> Vec<(String, String)> {
        self.control.failed()
    }
}

impl Drop for HickoryDns {
    fn drop(&mut self) {
        *self.control.worker.lock() = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Serving for DnsControl {
    type Key = Ipv4Addr;

    fn shared(&self) -> &Mutex<Listeners<Ipv4Addr>> {
        &self.listeners
    }

    fn reconcile(&self, listeners: &mut Listeners<Ipv4Addr>) {
        let wanted = self.served.load().zones.gateways().collect();
        listeners.reconcile(&wanted, |gateway| self.open(gateway));
    }

    fn address(&self, gateway: Ipv4Addr) -> SocketAddr {
        self.on(gateway).into()
    }
}

impl DnsControl {
    fn open(&self, gateway: Ipv4Addr) -> std::io::Result<Listening> {
        let (open, closing) = watch::channel(true);
        let address = self.on(gateway);
        let sockets = GatewaySockets::bind(address, closing)?;
        if let Some(worker) = &*self.worker.lock() {
            let _ = worker.send(sockets);
        }
        Ok(Listening {
            address: address.into(),
            open,
        })
    }

    fn on(&self, gateway: Ipv4Addr) -> SocketAddrV4 {
        SocketAddrV4::new(gateway, self.port)
    }
}

/// Spawns the DNS thread, which exits when the sender of `gateways` is dropped.
fn start(
    settings: DnsSettings,
    served: Arc<ArcSwap<ServedZones>>,
    gateways: mpsc::UnboundedReceiver<GatewaySockets>,
    control: Weak<DnsControl>,
) -> std::io::Result<JoinHandle<()>> {
    thread::Builder::new()
        .name("dns".to_owned())
        .spawn(move || {
            let runtime = Builder::new_current_thread()
                .enable_all()
                .build_local(LocalOptions::default());
            match runtime {
                Ok(runtime) => {
                    let port = if settings.port == RESPONDER_PORT {
                        DNS_PORT
                    } else {
                        settings.port
                    };
                    let forwarders = Forwarders::new(settings.upstreams, port, settings.timeout);
                    let responder = Rc::new(Responder::new(served, forwarders, settings.meter));
                    runtime.block_on(run(responder, gateways, control));
                }
                Err(error) => {
                    tracing::error!(subsystem = "dns", %error, "failed to start the DNS runtime");
                }
            }
        })
}

async fn run(
    responder: Rc<Responder>,
    mut gateways: mpsc::UnboundedReceiver<GatewaySockets>,
    control: Weak<DnsControl>,
) {
    tokio::task::spawn_local(listeners::retry(control));
    while let Some(sockets) = gateways.recv().await {
        sockets.serve(&responder);
    }
}
