//! Everything that the parts of one run share.

use std::net::SocketAddrV4;
use std::sync::Arc;

use jaco_core::cluster::ClusterState;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::checks::Checks;
use super::group::{ConsensusGroup, HEARTBEAT};
use super::world::dice::Dice;
use super::world::guest::Guest;
use super::world::host::{DaemonSockets, SimHost};
use super::world::network::SimNetwork;
use super::world::process::{SimProcess, TaskQueue};

pub(crate) struct SimCluster {
    pub(crate) dice: Dice,
    pub(crate) queue: TaskQueue,
    /// The process of all that no fault stops, such as clients.
    pub(crate) outside: SimProcess,
    pub(crate) hosts: Vec<Arc<SimHost>>,
    pub(crate) network: Arc<SimNetwork>,
    pub(crate) group: Mutex<ConsensusGroup>,
    /// Notified when the leader has appended an entry.
    pub(crate) appended: Notify,
    pub(crate) checks: Arc<Checks>,
    /// The application that replaces those of `manifests`, and with them their checks.
    pub(crate) guest: Option<Arc<dyn Guest>>,
}

impl SimCluster {
    pub(crate) fn new(dice: Dice, size: u8, guest: Option<Arc<dyn Guest>>) -> Arc<Self> {
        let queue = TaskQueue::default();
        let hosts: Vec<_> = (1..=size)
            .map(|number| Arc::new(SimHost::new(number, &queue)))
            .collect();
        let network = Arc::new(SimNetwork::new(dice.clone(), queue.process()));
        let checks = Arc::new(Checks::new(hosts.clone(), guest.is_none()));
        let group = ConsensusGroup::new(Arc::clone(&network), dice.clone(), Arc::clone(&checks));

        Arc::new(Self {
            dice,
            outside: queue.process(),
            queue,
            hosts,
            network,
            group: Mutex::new(group),
            appended: Notify::new(),
            checks,
            guest,
        })
    }

    /// Returns the newest committed state, which no member may have yet.
    pub(crate) fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.group.lock().committed.state)
    }

    /// Returns the host that listens on `<address>:<port>`.
    pub(crate) fn host_at(&self, address: &str) -> Arc<SimHost> {
        let address: SocketAddrV4 = address.parse().expect("hosts advertise their addresses");
        Arc::clone(&self.hosts[usize::from(address.ip().octets()[3]) - 1])
    }

    /// Advances the consensus group after each new entry and each heartbeat.
    pub(crate) async fn replicate(self: Arc<Self>) {
        loop {
            if timeout(HEARTBEAT, self.appended.notified()).await.is_ok() {
                sleep(self.dice.millis(2..12)).await;
            }
            self.group.lock().advance();
        }
    }

    /// Frees the run's memory. Its tasks and daemons refer back to the cluster.
    pub(crate) fn dismantle(&self) {
        for host in &self.hosts {
            host.state.lock().served = DaemonSockets::default();
        }
        self.queue.clear();
    }
}
