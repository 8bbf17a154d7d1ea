//! The self-test of a node's network. DNS queries and probes of remote containers are sent as if
//! from a local container, because the host's firewall may drop only that traffic.
//!
//! Invariants (`tests/node/network/checks_props.rs`): every other member is probed with small and
//! full-size packets; the expected address of a name is the one that this node's DNS server
//! returns; exactly the differences from the desired state are reported.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use super::bridges::{self, BridgeAction, ObservedBridge};
use super::firewall::{self, Ruleset};
use super::forwarding;
use super::mesh::{self, Peer, PeerAction, RouteAction};
use super::view::check::{CheckKind, CheckRow};
use crate::cluster::addresses::Scope;
use crate::cluster::queries::stranded::is_stranded;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;

/// Size in bytes of an IPv4 packet that is small enough for any link.
pub const SMALL_PROBE_BYTES: u16 = 64;
/// Number of attempts per probe, since packets may be lost.
pub const PROBE_ATTEMPTS: usize = 3;

/// A network check to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check {
    /// Send an unfragmented echo request of `size` bytes over the mesh.
    Echo {
        to: NodeName,
        address: Ipv4Addr,
        size: u16,
    },
    /// Resolve the name of a local replica through its bridge's resolver, as that replica would.
    Name {
        scope: Scope,
        resolver: Ipv4Addr,
        name: String,
        address: Ipv4Addr,
    },
    /// Check that the isolation rules match the state.
    Isolation,
    /// Check that peers, routes, Docker networks and firewall rules match the state.
    Tables,
    /// Probe a replica on another node from the local replica `from` in the same network.
    Containers {
        to: NodeName,
        address: Ipv4Addr,
        from: Ipv4Addr,
        bridge: String,
    },
}

/// This host's actual network configuration, as reported by the kernel and Docker.
#[derive(Clone, Debug, Default)]
pub struct Tables {
    pub peers: Vec<Peer>,
    pub routes: BTreeSet<Ipv4Addr>,
    pub bridges: Vec<ObservedBridge>,
    pub ruleset: Ruleset,
}

/// The outcome of a [`Check`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckOutcome {
    /// The check succeeded.
    Fine,
    /// The resolver returned these addresses.
    Addresses(BTreeSet<Ipv4Addr>),
    /// The check failed for this reason.
    Failed(String),
}

/// Returns the checks for this node: every other member, one name in each hosted network, and the
/// firewall.
pub fn desired(state: &ClusterState, node: &NodeName) -> Vec<Check> {
    let others = state.nodes.values().filter(|other| other.name != *node);
    let echoes = others.flat_map(|other| {
        [SMALL_PROBE_BYTES, mesh::MTU].map(|size| Check::Echo {
            to: other.name.clone(),
            address: other.mesh_address,
            size,
        })
    });
    let interfaces = bridges::interfaces(state);
    let hosted = bridges::hosted(state, node);
    let names = hosted.iter();
    let names = names.filter_map(|scope| name(state, node, scope));
    let containers = containers(state, node, &hosted, &interfaces);
    let own = [Check::Isolation, Check::Tables];
    echoes.chain(names).chain(containers).chain(own).collect()
}

/// Limits the size of echo requests to the current MTU of the mesh interface.
pub fn fit(checks: &mut [Check], mtu: u16) {
    for check in checks {
        if let Check::Echo { size, .. } = check {
            *size = mtu.min(*size);
        }
    }
}

/// Returns one container-to-container check for each other node that shares a network with this
/// one.
fn containers(
    state: &ClusterState,
    node: &NodeName,
    hosted: &BTreeSet<Scope>,
    interfaces: &BTreeMap<Scope, String>,
) -> Vec<Check> {
    let mut checks = BTreeMap::new();
    for scope in hosted {
        let Some(deployment) = state.deployments.get(&scope.deployment) else {
            continue;
        };
        let serving = deployment.replicas.values().filter(|it| it.is_serving());
        let serving = serving.filter(|it| !is_stranded(state, deployment, it));
        let ends = serving.filter_map(|it| Some((&it.node, *it.addresses.get(&scope.network)?)));
        let (own, others): (Vec<_>, Vec<_>) = ends.partition(|(on, _)| *on == node);
        let (Some((_, from)), Some(bridge)) = (own.first(), interfaces.get(scope)) else {
            continue;
        };
        for (to, address) in others {
            checks.entry(to).or_insert_with(|| Check::Containers {
                to: to.clone(),
                address,
                from: *from,
                bridge: bridge.clone(),
            });
        }
    }
    checks.into_values().collect()
}

/// Lists the stale and missing parts of the host's network configuration, compared with the state.
pub fn differences(
    state: &ClusterState,
    node: &NodeName,
    local: &firewall::LocalFirewallInputs,
    resolve: impl Fn(&str) -> Option<IpAddr>,
    found: &Tables,
) -> Vec<String> {
    let Some(wanted) = mesh::desired(state, node, &resolve) else {
        return vec!["this node is not a member".to_owned()];
    };
    let peers = mesh::diff_peers(&wanted, &found.peers);
    let peers = peers.iter().map(|action| match action {
        PeerAction::Set(peer) => format!("peer at {} is misconfigured", peer.endpoint),
        PeerAction::Remove(key) => format!("peer {key:?} is stale"),
    });

    // Forwards change with the state of every replica, so only the firewall's own loop checks them.
    let routes = &found.routes - &forwarding::kept_routes(state, node);
    let ruleset = found
        .ruleset
        .clone()
        .without_forwards()
        .without_dns_redirect()
        .without_preview_entrances();

    let routes = mesh::diff_routes(&wanted, &routes);
    let routes = routes.iter().map(|action| match action {
        RouteAction::Add(to) => format!("route to {to} is missing"),
        RouteAction::Remove(to) => format!("route to {to} is stale"),
    });
    let bridges = bridges::diff(&bridges::desired(state, node), &found.bridges);
    let bridges = bridges.iter().map(|action| match action {
        BridgeAction::Ensure(bridge) => format!("network {} is missing", bridge.engine_name),
        BridgeAction::Remove(name) => format!("network {name} is stale"),
    });
    let rules = firewall::desired(state, local, &resolve).unwrap_or_default();
    let rules = rules.differences(&ruleset);
    peers.chain(routes).chain(bridges).chain(rules).collect()
}

/// Returns a DNS check for a local replica. Returns `None` if none is serving, since a bridge
/// without containers may be down.
fn name(state: &ClusterState, node: &NodeName, scope: &Scope) -> Option<Check> {
    let resolver = state.subnets.get(scope)?.gateway();
    let deployment = state.deployments.get(&scope.deployment)?;
    let mut here = deployment.replicas.values();
    let (name, address) = here.find_map(|replica| {
        let address = *replica.addresses.get(&scope.network)?;
        let serves = replica.node == *node && replica.is_serving();
        serves.then(|| (replica.id.to_string(), address))
    })?;
    Some(Check::Name {
        scope: scope.clone(),
        resolver,
        name,
        address,
    })
}

/// Formats a check and its outcome as a row for display.
pub fn row(node: &NodeName, check: &Check, seen: &CheckOutcome) -> CheckRow {
    let (kind, target) = match check {
        Check::Echo { to, size, .. } if *size == SMALL_PROBE_BYTES => {
            (CheckKind::Mesh, to.to_string())
        }
        Check::Echo { to, .. } => (CheckKind::Mtu, to.to_string()),
        Check::Containers { to, .. } => (CheckKind::Containers, to.to_string()),
        Check::Name { scope, .. } => {
            let target = format!("{}/{}", scope.deployment, scope.network);
            (CheckKind::Dns, target)
        }
        Check::Isolation => (CheckKind::Isolation, node.to_string()),
        Check::Tables => (CheckKind::Tables, node.to_string()),
    };
    let (ok, detail) = match (check, seen) {
        (_, CheckOutcome::Failed(reason)) => (false, reason.clone()),
        (Check::Echo { address, size, .. }, _) => (true, format!("{address}, {size} bytes")),
        (Check::Containers { address, from, .. }, _) => (true, format!("{from} to {address}")),
        (Check::Isolation, _) => (true, "verified".to_owned()),
        (Check::Tables, _) => (true, "up to date".to_owned()),
        (Check::Name { name, address, .. }, CheckOutcome::Addresses(found)) => {
            // The answer has the addresses on all networks that the container shares.
            let ok = found.contains(address);
            let found: Vec<String> = found.iter().map(Ipv4Addr::to_string).collect();
            let found = if found.is_empty() {
                "nothing".to_owned()
            } else {
                found.join(", ")
            };
            let detail = if ok {
                format!("{name} is {address}")
            } else {
                format!("expected {address} for {name}, got {found}")
            };
            (ok, detail)
        }
        (Check::Name { .. }, CheckOutcome::Fine) => (false, "no response".to_owned()),
    };
    CheckRow {
        node: node.clone(),
        check: kind,
        target,
        ok,
        detail,
        round_trip_micros: None,
    }
}

/// Returns the row for a node that could not be reached.
pub fn unreachable_row(node: &NodeName, reason: &str) -> CheckRow {
    CheckRow {
        node: node.clone(),
        check: CheckKind::Answer,
        target: node.to_string(),
        ok: false,
        detail: reason.to_owned(),
        round_trip_micros: None,
    }
}
