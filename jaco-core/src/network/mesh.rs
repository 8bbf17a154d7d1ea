//! The WireGuard peers and routes through which this node reaches replicas on other nodes. See
//! `docs/concepts/networking.md`.
//!
//! Invariants (`tests/node/network/mesh_props.rs`): each remote address is reached through exactly
//! one peer, and no local address through the mesh; applying a diff leaves no difference.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::bridges::{self, Bridge};
use super::stand_ins;
use crate::cluster::addresses::{Pool, Scope};
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::mesh_pool::MeshPool;
use crate::cluster::node::NodeCondition;
use crate::cluster::state::ClusterState;
use crate::id::{MeshKey, NodeName};
use crate::manifest::spec::NetworkMode;

/// The name of the mesh interface.
pub const INTERFACE: &str = "jaco-wg";
/// The MTU of the mesh and the bridges when the hosts' network has an MTU of 1,500 bytes.
pub const MTU: u16 = 1420;
/// The smallest MTU of any link (RFC 8200).
const MIN_MTU: u16 = 1280;
/// Bytes that WireGuard, UDP and IPv4 or IPv6 add to a packet.
const IPV4_OVERHEAD: u16 = 60;
const IPV6_OVERHEAD: u16 = 80;
/// WireGuard pads packets to a multiple of this. The userspace implementation pads up to [`MTU`].
const PADDING: u16 = 16;
/// Seconds between keepalive packets, which keep firewall state alive.
pub const KEEPALIVE: u16 = 25;

/// The desired mesh configuration of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredMesh {
    /// The node's own /32.
    pub address: Ipv4Addr,
    pub peers: BTreeMap<MeshKey, Peer>,
    /// The rules to add to Docker's own iptables chains.
    pub engine_rules: Vec<EngineRule>,
}

/// A WireGuard peer: another node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub key: MeshKey,
    /// The address on which the peer's WireGuard listens.
    pub endpoint: SocketAddr,
    /// The addresses routed to the peer: its own two, and those of its replicas.
    pub allowed: BTreeSet<Ipv4Addr>,
}

/// A rule in Docker's own chains. These rules provide basic isolation even while JACO's nftables
/// table, which is stricter, is missing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EngineRule {
    /// Pass traffic between these networks (`a.b.c.d/n`) across hosts unchanged.
    Accept { from: String, to: String },
    /// Require traffic from a bridge to come from this range, and to reach no other address of the
    /// pool.
    Confine {
        bridge: String,
        first: Ipv4Addr,
        last: Ipv4Addr,
        pool: String,
    },
}

impl DesiredMesh {
    /// Returns the /32s that are routed into the mesh.
    pub fn routes(&self) -> BTreeSet<Ipv4Addr> {
        let peers = self.peers.values();
        peers
            .flat_map(|peer| peer.allowed.iter().copied())
            .collect()
    }
}

/// A change to the mesh's peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerAction {
    /// Add or update a peer.
    Set(Peer),
    /// Remove the peer with this key.
    Remove(MeshKey),
}

/// A change to the routes into the mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteAction {
    Add(Ipv4Addr),
    Remove(Ipv4Addr),
}

/// Returns the desired mesh of this node, or `None` if it is not a member. Peers whose hostname
/// does not resolve are omitted.
pub fn desired(
    state: &ClusterState,
    node: &NodeName,
    resolve: impl Fn(&str) -> Option<IpAddr>,
) -> Option<DesiredMesh> {
    let me = state.nodes.get(node)?;
    let pools = pools(state)?;
    let mut behind: BTreeMap<&NodeName, BTreeSet<Ipv4Addr>> = BTreeMap::new();
    for replica in state
        .replicas_and_standbys()
        .filter(|replica| replica.node != *node)
    {
        let addresses = behind.entry(&replica.node).or_default();
        addresses.extend(replica.addresses.values());
    }
    for (name, address) in stand_ins::by_node(state) {
        behind.entry(name).or_default().insert(address);
    }

    let peers = state.nodes.values().filter_map(|other| {
        let end = other.report.as_ref()?.mesh.as_ref()?;
        if other.name == *node {
            return None;
        }
        let endpoint = SocketAddr::new(resolved(&other.api_address, &resolve)?, end.port);
        let mut allowed = behind.remove(&other.name).unwrap_or_default();
        allowed.insert(other.mesh_address);
        let key = end.public_key;
        Some((
            key,
            Peer {
                key,
                endpoint,
                allowed,
            },
        ))
    });
    let bridges = bridges::desired(state, node);
    Some(DesiredMesh {
        address: me.mesh_address,
        peers: peers.collect(),
        engine_rules: engine_rules(&pools.0, pools.1, bridges.values()),
    })
}

/// Returns the largest packet that reaches every peer unfragmented. `paths` are the peers'
/// addresses, each with the MTU of the route there.
pub fn mtu(paths: impl Iterator<Item = (IpAddr, u32)>) -> u16 {
    let fitting = paths.map(|(to, mtu)| {
        let overhead = match to.to_canonical() {
            IpAddr::V4(_) => IPV4_OVERHEAD,
            IpAddr::V6(_) => IPV6_OVERHEAD,
        };
        let mtu = u16::try_from(mtu).unwrap_or(u16::MAX);
        mtu.saturating_sub(overhead)
    });
    match fitting.min() {
        Some(room @ ..MTU) => (room - room % PADDING).max(MIN_MTU),
        _ => MTU,
    }
}

/// Returns true if, according to the state, node `from` can reach the replicas on node `to`.
pub fn reaches(state: &ClusterState, from: &NodeName, to: &NodeName) -> bool {
    let condition = state.nodes.get(to).map(|node| node.condition);
    from == to || connects(state, from, to) && condition == Some(NodeCondition::Reachable)
}

/// Returns true if both nodes have reported their end of the mesh.
pub(crate) fn connects(state: &ClusterState, from: &NodeName, to: &NodeName) -> bool {
    let end = |name: &NodeName| state.nodes.get(name)?.report.as_ref()?.mesh.as_ref();
    end(from).is_some() && end(to).is_some()
}

/// Returns the address at which to dial a replica: that on the network of its default route or, if
/// it uses the host network, its node's mesh address.
pub fn dial_address(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
) -> Option<Ipv4Addr> {
    let service = deployment.service_of(replica)?;
    if service.network_mode != NetworkMode::Host {
        // Replies leave by the default route, and isolation drops those of another network.
        // Docker puts that route on the first network by name that is not internal.
        let routed = replica.addresses.iter().min_by_key(|(network, _)| {
            let name = bridges::engine_name(&Scope::new(&deployment.name, network));
            (deployment.spec().is_internal(network), name)
        });
        return routed.map(|(_, address)| *address);
    }
    let node = state.nodes.get(&replica.node)?;
    // Without a mesh interface no node has this address, so the connection would leave for the
    // Internet.
    node.report.as_ref()?.mesh.as_ref()?;
    Some(node.mesh_address)
}

/// Resolves the host part of `host:port`.
pub(super) fn resolved(address: &str, resolve: &impl Fn(&str) -> Option<IpAddr>) -> Option<IpAddr> {
    let (host, _) = address.rsplit_once(':')?;
    resolve(host.trim_matches(['[', ']']))
}

/// Returns every /16 that subnets were allocated from, and the mesh pool.
fn pools(state: &ClusterState) -> Option<(BTreeSet<Pool>, MeshPool)> {
    let cluster = state.cluster.as_ref()?;
    let taken = state.subnets.values();
    let mut pools: BTreeSet<Pool> = taken.map(|subnet| Pool::around(subnet.base)).collect();
    pools.insert(cluster.ipam_pool);
    Some((pools, cluster.mesh_pool))
}

/// Returns rules that let containers and nodes reach containers. The firewall also sees each packet
/// and decides which containers can communicate. Both confine a container to its own network.
fn engine_rules<'a>(
    pools: &BTreeSet<Pool>,
    mesh: MeshPool,
    bridges: impl Iterator<Item = &'a Bridge>,
) -> Vec<EngineRule> {
    let mut engine_rules = Vec::new();
    for to in pools {
        let to = to.to_string();
        let from = pools
            .iter()
            .map(Pool::to_string)
            .chain([mesh.to_string(), format!("{}/24", stand_ins::NETWORK)]);
        engine_rules.extend(from.map(|from| EngineRule::Accept {
            from,
            to: to.clone(),
        }));
    }
    for bridge in bridges {
        let base = bridge.gateway.to_bits() & !0xff;
        engine_rules.extend(pools.iter().map(|pool| EngineRule::Confine {
            bridge: bridge.interface.clone(),
            first: Ipv4Addr::from_bits(base),
            last: Ipv4Addr::from_bits(base | 0xff),
            pool: pool.to_string(),
        }));
    }
    engine_rules
}

/// Returns the actions that turn the observed peers into the desired ones. Removals come first,
/// since an address can belong to only one peer at a time.
pub fn diff_peers(desired: &DesiredMesh, observed: &[Peer]) -> Vec<PeerAction> {
    let gone = observed
        .iter()
        .filter(|seen| !desired.peers.contains_key(&seen.key))
        .map(|seen| PeerAction::Remove(seen.key));
    let mut changed: Vec<&Peer> = desired
        .peers
        .values()
        .filter(|peer| !observed.contains(peer))
        .collect();
    // Update peers that only lose addresses before those that may gain them.
    let gains = |peer: &Peer| {
        let before = observed.iter().find(|seen| seen.key == peer.key);
        !before.is_some_and(|before| peer.allowed.is_subset(&before.allowed))
    };
    changed.sort_by_key(|peer| gains(peer));
    gone.chain(changed.into_iter().cloned().map(PeerAction::Set))
        .collect()
}

/// Returns the actions that turn the observed routes into the desired ones.
pub fn diff_routes(desired: &DesiredMesh, observed: &BTreeSet<Ipv4Addr>) -> Vec<RouteAction> {
    diff_addresses(&desired.routes(), observed)
}

/// Returns the actions that route exactly the `wanted` addresses into the mesh.
pub fn diff_addresses(
    wanted: &BTreeSet<Ipv4Addr>,
    observed: &BTreeSet<Ipv4Addr>,
) -> Vec<RouteAction> {
    let stale = observed.difference(wanted).copied();
    let missing = wanted.difference(observed).copied();
    stale
        .map(RouteAction::Remove)
        .chain(missing.map(RouteAction::Add))
        .collect()
}
