//! Keeps every address that a service's name has given out working, for clients that resolve a name
//! only once, such as nginx. See `docs/concepts/networking.md`.
//!
//! The client's own node rewrites new connections to such an address, so that they reach a live
//! replica. For example, `web-1` at `.2` is replaced by `web-2` at `.3`:
//!
//! | step | `.2` leads to | `.3` leads to |
//! |---|---|---|
//! | `web-2` starts | `web-1` | `web-1` |
//! | `web-1` drains | `web-2` | `web-2` |
//! | `web-1` is removed, and `web` keeps `.2` | `web-2` | `web-2` |
//!
//! Invariant (`tests/node/network/kept_addresses.rs`): an address leads only to a replica of its
//! own service.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::bridges;
use crate::cluster::addresses::{Pool, Scope};
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::queries::lineage::has_distinct_replicas;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::manifest::spec::ServiceKind;

/// The treatment of new connections to an address that has no serving replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressForward {
    pub scope: Scope,
    pub address: Ipv4Addr,
    /// The replica that gets the connections. If `None`, their first packet is dropped, so that its
    /// retransmission finds the next replica.
    pub target: Option<Ipv4Addr>,
    /// The replica that gets the connections of `target`, which cannot be sent back to itself.
    pub fallback: Option<Ipv4Addr>,
    /// The clients that are not forwarded. Replicas of one service must reach a starting peer.
    pub exempt: BTreeSet<Ipv4Addr>,
}

/// The addresses of one service in one network.
#[derive(Default)]
struct ServiceAddresses {
    serving: Vec<Ipv4Addr>,
    /// Addresses of containers that have started, but do not serve.
    started: Vec<Ipv4Addr>,
    /// Addresses of replicas that served when their node was lost.
    silent: Vec<Ipv4Addr>,
    /// Addresses of replicas that do not serve, and have or will have a container.
    unready: Vec<Ipv4Addr>,
    /// Addresses whose container is gone or stopping.
    vacant: Vec<Ipv4Addr>,
    is_rolling_out: bool,
}

/// Returns the forwards for the networks that a node hosts.
pub fn forwards(state: &ClusterState, node: &NodeName) -> Vec<AddressForward> {
    let mut forwards = Vec::new();
    for scope in bridges::hosted(state, node) {
        for service in services(state, &scope).values() {
            service.add_forwards(&scope, &mut forwards);
        }
    }
    forwards
}

/// Returns true if a container's flow to `destination` reaches `receiver`, although a new flow
/// would not.
pub fn is_misdirected(
    forwards: &[AddressForward],
    pool: Pool,
    client: Ipv4Addr,
    destination: Ipv4Addr,
    receiver: Ipv4Addr,
) -> bool {
    if !pool.contains(client) || !pool.contains(destination) {
        return false;
    }

    let mut forwards = forwards.iter();
    let expected = match forwards.find(|forward| forward.address == destination) {
        Some(forward) => forward.receiver(client),
        None => Some(destination),
    };
    expected != Some(receiver)
}

impl AddressForward {
    /// Returns the address that gets a new flow of `client`, or `None` if it is dropped.
    fn receiver(&self, client: Ipv4Addr) -> Option<Ipv4Addr> {
        if self.exempt.contains(&client) {
            Some(self.address)
        } else if self.target == Some(client) {
            self.fallback.or(Some(self.address))
        } else {
            self.target
        }
    }
}

/// Returns the addresses without a container that need a route into the mesh. A bridge answers ARP
/// only for addresses with such a route, and without an answer the client would send nothing.
pub fn kept_routes(state: &ClusterState, node: &NodeName) -> BTreeSet<Ipv4Addr> {
    let hosted = bridges::hosted(state, node);
    let subnets = hosted.iter().filter_map(|scope| state.subnets.get(scope));
    let kept = subnets.flat_map(|subnet| subnet.kept());

    let local = state
        .replicas_and_standbys()
        .filter(|replica| replica.node == *node);
    let waiting = local.filter(|replica| is_held_up(replica));
    let unused = waiting.flat_map(|replica| replica.addresses.values().copied());

    kept.map(|(address, _)| address).chain(unused).collect()
}

/// Returns true if a replica has no running container, and is not about to get one.
fn is_held_up(replica: &Replica) -> bool {
    match replica.state() {
        ReplicaState::Failed | ReplicaState::Pulling => true,
        ReplicaState::Pending => replica.observed.cause.is_some(),
        _ => false,
    }
}

/// Returns the addresses of each long-running service in a network.
fn services(
    state: &ClusterState,
    scope: &Scope,
) -> BTreeMap<(DeploymentName, ServiceName), ServiceAddresses> {
    let mut services: BTreeMap<_, ServiceAddresses> = BTreeMap::new();

    let members = state.deployments.values();
    let members = members
        .filter(|deployment| scope.network.is_shared() || deployment.name == scope.deployment);
    for deployment in members {
        let canaries = deployment.canaries();
        for replica in deployment.replicas.values() {
            if let Some(address) = replica.addresses.get(&scope.network)
                && is_long_running(deployment, replica)
                && !canaries.contains(&replica.id)
            {
                let key = (deployment.name.clone(), replica.service.clone());
                let service = services.entry(key).or_default();
                service.is_rolling_out = deployment.is_rolling_out(&replica.service);
                service.add(state, replica, *address);
            }
        }

        // A standby is read-only, and may have an address that clients still know.
        for standby in deployment.standbys() {
            let key = (deployment.name.clone(), standby.service.clone());
            services
                .entry(key)
                .or_default()
                .vacant
                .extend(standby.addresses.get(&scope.network));
        }
    }

    let subnet = state.subnets.get(scope);
    for (address, keeper) in subnet.into_iter().flat_map(|subnet| subnet.kept()) {
        let key = (keeper.deployment, keeper.service);
        services.entry(key).or_default().vacant.push(address);
    }

    // A replica with its own data never answers for a sibling. Its replacement gets its address.
    services.retain(|(name, service), _| {
        let deployment = state.deployments.get(name);
        !deployment.is_some_and(|deployment| has_distinct_replicas(deployment, service))
    });
    services
}

fn is_long_running(deployment: &Deployment, replica: &Replica) -> bool {
    let service = deployment.service_of(replica);
    service.is_some_and(|service| service.kind == ServiceKind::Service)
}

impl ServiceAddresses {
    fn add(&mut self, state: &ClusterState, replica: &Replica, address: Ipv4Addr) {
        let is_reachable = !state.is_lost(&replica.node);

        if !is_reachable || replica.phase != Phase::Stopping && !replica.is_serving() {
            self.unready.push(address);
        } else if replica.phase == Phase::Stopping {
            self.vacant.push(address);
        } else {
            self.serving.push(address);
        }

        match (is_reachable, replica.is_serving()) {
            (true, false) if replica.is_started() => self.started.push(address),
            (false, true) => self.silent.push(address),
            _ => {}
        }
    }

    /// Returns the replicas that get the connections to other addresses.
    fn targets(&self) -> &[Ipv4Addr] {
        if !self.serving.is_empty() {
            return &self.serving;
        }

        // During a rollout, a short wait is better than a refusal by a replica that is starting.
        if !self.started.is_empty() && !self.is_rolling_out {
            return &self.started;
        }

        // Only the daemon or the engine of a lost node may be down.
        &self.silent
    }

    fn add_forwards(&self, scope: &Scope, forwards: &mut Vec<AddressForward>) {
        let live = self.targets();

        // A client that resolved several addresses still spreads its load over several replicas.
        let forward = |(turn, address): (usize, &Ipv4Addr), exempt| {
            let mut targets = live.iter().cycle().skip(turn).take(live.len()).copied();
            AddressForward {
                scope: scope.clone(),
                address: *address,
                target: targets.next(),
                fallback: targets.next(),
                exempt,
            }
        };

        let mut addresses = self.vacant.iter().chain(&self.unready).enumerate();
        let vacant = addresses.by_ref().take(self.vacant.len());
        forwards.extend(vacant.map(|address| forward(address, BTreeSet::new())));

        if !self.serving.is_empty() {
            let peers: BTreeSet<_> = self.serving.iter().chain(&self.unready).copied().collect();
            forwards.extend(addresses.map(|address| forward(address, peers.clone())));
        }
    }
}
