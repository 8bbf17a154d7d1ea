//! Values that one loop publishes and other loops wait for.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::Duration;

use jaco_core::cluster::deployment::Replica;
use jaco_core::cluster::node::{Isolation, MeshEnd};
use jaco_core::ingress::port_forwards::PortForwards;
use jaco_core::ports::RuntimeError;
use tokio::sync::{Notify, watch};

use crate::supervisor::without_deadline;

/// Maximum time that a container start waits for the firewall.
const ISOLATION_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time that a container's start waits for the removal of routes to its addresses.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// The progress of this node's loops.
#[derive(Default)]
pub(crate) struct Signals {
    /// The highest log index whose routes the ingress serves.
    pub(crate) routed_at: watch::Sender<u64>,
    /// The addresses at which the ingress serves a preview its own routes, and no others.
    pub(crate) preview_entrances: watch::Sender<Vec<SocketAddrV4>>,
    pub(crate) wanted_forwards: watch::Sender<WantedForwards>,
    /// The latest version of those that the kernel was given.
    pub(crate) attempted_forwards: watch::Sender<u64>,
    /// The highest log index whose names the DNS responder resolves.
    pub(crate) resolved_at: watch::Sender<u64>,
    /// The highest log index whose isolation was verified, or `None` while isolation is not in
    /// effect.
    pub(crate) isolated_at: watch::Sender<Option<u64>>,
    /// The addresses that are routed into the mesh.
    pub(crate) meshed: watch::Sender<BTreeSet<Ipv4Addr>>,
    /// Notified once, after the first attempt to bring up the mesh.
    pub(crate) mesh_restored: Notify,
    /// Notified when an operator abandons this side of a fork.
    pub(crate) fork_left: Notify,
    pub(crate) network: watch::Sender<NetworkFacts>,
    /// Seconds by which this host's clock is ahead of the leader's.
    pub(crate) clock_offset: AtomicI64,
    /// True once a stopping daemon hands over its floating addresses.
    pub(crate) is_leaving: AtomicBool,
}

/// The published ports that the kernel should forward.
#[derive(Clone, Default)]
pub(crate) struct WantedForwards {
    /// The number of changes, or 0 while the ports are unknown.
    pub(crate) version: u64,
    pub(crate) forwards: Option<Arc<PortForwards>>,
}

/// The part of a node's report that describes its network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NetworkFacts {
    /// This node's mesh endpoint, while the mesh is up.
    pub(crate) mesh: Option<MeshEnd>,
    pub(crate) isolation: Isolation,
}

impl NetworkFacts {
    pub(crate) fn are_known(&self) -> bool {
        self.mesh.is_some() && self.isolation != Isolation::Pending
    }
}

impl Signals {
    pub(crate) fn set_mesh(&self, mesh: Option<MeshEnd>) {
        self.set_facts(|facts| facts.mesh = mesh);
    }

    pub(crate) fn set_isolation(&self, isolation: Isolation) {
        self.set_facts(|facts| facts.isolation = isolation);
    }

    pub(crate) fn set_forwards(&self, forwards: Option<PortForwards>) {
        self.wanted_forwards.send_if_modified(|wanted| {
            let is_new = wanted.version == 0 || wanted.forwards.as_deref() != forwards.as_ref();
            if is_new {
                wanted.version += 1;
                wanted.forwards = forwards.map(Arc::new);
            }
            is_new
        });
    }

    fn set_facts(&self, change: impl FnOnce(&mut NetworkFacts)) {
        self.network.send_if_modified(|facts| {
            let before = facts.clone();
            change(facts);
            *facts != before
        });
    }

    /// Waits until the firewall enforces the isolation rules as of `index`. No container may start
    /// before that.
    pub(crate) async fn isolation_ready(&self, index: u64) -> Result<(), RuntimeError> {
        let mut verified = self.isolated_at.subscribe();
        let reached = verified.wait_for(|at| at.is_some_and(|at| at >= index));
        match tokio::time::timeout(ISOLATION_TIMEOUT, reached).await {
            Ok(_) => Ok(()),
            Err(_) => Err(RuntimeError::Refused(
                "the firewall is not isolating containers on this node".to_owned(),
            )),
        }
    }

    /// Waits until the firewall forwards addresses as of `index`, unless it is not working.
    pub(crate) async fn forwards_ready(&self, index: u64) {
        let mut verified = self.isolated_at.subscribe();
        let reached = verified.wait_for(|at| at.is_none_or(|at| at >= index));
        let _ = without_deadline(reached).await;
    }

    /// Waits until the firewall has isolated containers for the first time.
    pub(crate) async fn wait_for_isolation(&self) {
        let mut verified = self.isolated_at.subscribe();
        // This cannot fail: the sender lives as long as the member.
        let _ = verified.wait_for(Option::is_some).await.is_ok();
    }

    /// Waits until none of a replica's addresses is routed into the mesh, where the answers to its
    /// first DNS queries would be lost. A broken mesh does not prevent the start.
    pub(crate) async fn addresses_released(&self, replica: &Replica) {
        let mut meshed = self.meshed.subscribe();
        let own = || replica.addresses.values();

        let released = meshed.wait_for(|routes| own().all(|address| !routes.contains(address)));
        let _ = tokio::time::timeout(RELEASE_TIMEOUT, released).await;
    }

    /// Waits until DNS resolves the names as of `index`. A container might never retry a lookup
    /// that failed at its start.
    pub(crate) async fn dns_ready(&self, index: u64) {
        reached(&self.resolved_at, index).await;
    }

    /// Waits until the ingress serves the routes and published ports as of `index`.
    pub(crate) async fn ingress_ready(&self, index: u64) {
        reached(&self.routed_at, index).await;

        let version = self.wanted_forwards.borrow().version;
        reached(&self.attempted_forwards, version).await;
    }
}

async fn reached(signal: &watch::Sender<u64>, index: u64) {
    // No deadline: if this takes long, it is the signalling loop that is stuck.
    let _ = without_deadline(signal.subscribe().wait_for(|at| *at >= index)).await;
}
