//! Self-test of a node's network. DNS queries and packets to containers of other nodes are sent as
//! a container of this node sends them, because the host's firewall may drop only those.
//!
//! Invariants (`tests/checks_props.rs`): every other member is tried, with small and full-size
//! packets; the address expected for a name is the one that this node's DNS server answers; exactly
//! the differences from a fresh rendering of the state are reported.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use crate::cluster::addresses::Scope;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::node::bridges::{BridgeAction, ObservedBridge};
use crate::node::firewall::Ruleset;
use crate::node::mesh::{Peer, PeerAction, RouteAction};
use crate::node::{bridges, firewall, mesh};
use crate::view::check::{CheckKind, CheckRow};

/// Bytes of an IPv4 packet that passes any link.
pub const SMALL_PROBE_BYTES: u16 = 64;

/// One thing to try.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check {
    /// An echo over the mesh in a packet of so many bytes, which must not be cut.
    Echo {
        to: NodeName,
        address: Ipv4Addr,
        size: u16,
    },
    /// A name that a bridge's responder knows. A replica of this node has it and the address, and
    /// asks itself.
    Name {
        scope: Scope,
        resolver: Ipv4Addr,
        name: String,
        address: Ipv4Addr,
    },
    /// From a replica of this node, `from`, to one of another node in the same network.
    Containers {
        to: NodeName,
        address: Ipv4Addr,
        from: Ipv4Addr,
        bridge: String,
    },
    /// The packet filter is what the state asks for.
    Isolation,
    /// Peers, routes, engine networks and packet filter are those of a fresh rendering.
    Tables,
}

/// What this host has of the cluster's network, as its kernel and its engine say.
#[derive(Clone, Debug, Default)]
pub struct Tables {
    pub peers: Vec<Peer>,
    pub routes: BTreeSet<Ipv4Addr>,
    pub bridges: Vec<ObservedBridge>,
    pub ruleset: Ruleset,
}

/// What came of a [`Check`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckOutcome {
    /// It worked.
    Fine,
    /// A responder gave these.
    Addresses(BTreeSet<Ipv4Addr>),
    /// It did not work.
    Failed(String),
}

/// What this node checks: every other member, one name of each network that it serves, and its
/// packet filter.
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

/// Limits the size of echoes to the present MTU of the mesh interface.
pub fn fit(checks: &mut [Check], mtu: u16) {
    for check in checks {
        if let Check::Echo { size, .. } = check {
            *size = mtu.min(*size);
        }
    }
}

/// One way to each other node that has a container in a network with one of this node.
fn containers(
    state: &ClusterState,
    node: &NodeName,
    hosted: &BTreeSet<Scope>,
    interfaces: &BTreeMap<Scope, String>,
) -> Vec<Check> {
    let mut ways = BTreeMap::new();
    for scope in hosted {
        let Some(deployment) = state.deployments.get(&scope.deployment) else {
            continue;
        };
        let serving = deployment.replicas.values().filter(|it| it.is_serving());
        let ends = serving.filter_map(|it| Some((&it.node, *it.addresses.get(&scope.network)?)));
        let (own, others): (Vec<_>, Vec<_>) = ends.partition(|(on, _)| *on == node);
        let (Some((_, from)), Some(bridge)) = (own.first(), interfaces.get(scope)) else {
            continue;
        };
        for (to, address) in others {
            ways.entry(to).or_insert_with(|| Check::Containers {
                to: to.clone(),
                address,
                from: *from,
                bridge: bridge.clone(),
            });
        }
    }
    ways.into_values().collect()
}

/// How what a host has differs from what the state, rendered anew, asks for: what is stale, and
/// what is missing.
pub fn differences(
    state: &ClusterState,
    node: &NodeName,
    local: &firewall::LocalFirewallInputs,
    resolve: impl Fn(&str) -> Option<IpAddr>,
    found: &Tables,
) -> Vec<String> {
    let Some(wanted) = mesh::desired(state, node, &resolve) else {
        return vec!["this node is no member".to_owned()];
    };
    let peers = mesh::diff_peers(&wanted, &found.peers);
    let peers = peers.iter().map(|action| match action {
        PeerAction::Set(peer) => format!("peer at {} is not as wanted", peer.endpoint),
        PeerAction::Remove(key) => format!("peer {key:?} is stale"),
    });
    let routes = mesh::diff_routes(&wanted, &found.routes);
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
    let rules = rules.differences(&found.ruleset);
    peers.chain(routes).chain(bridges).chain(rules).collect()
}

/// The name of a replica of this node; none while nothing serves here, since a bridge without a
/// container need not be up.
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

/// A check and what came of it, as people read it.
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
                format!("{name} is {address}, the answer was {found}")
            };
            (ok, detail)
        }
        (Check::Name { .. }, CheckOutcome::Fine) => (false, "there was no answer".to_owned()),
    };
    CheckRow {
        node: node.clone(),
        check: kind,
        target,
        ok,
        detail,
    }
}

/// The row of a node that could not be asked.
pub fn silent(node: &NodeName, reason: &str) -> CheckRow {
    CheckRow {
        node: node.clone(),
        check: CheckKind::Answer,
        target: node.to_string(),
        ok: false,
        detail: reason.to_owned(),
    }
}
