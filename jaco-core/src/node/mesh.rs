//! Mesh: the peers and routes through which this node reaches replicas on other nodes (spec 07).
//!
//! Invariants (`tests/mesh_props.rs`): an address is reached through exactly one peer, and
//! never through the mesh when it is on this node; carrying out a diff leaves nothing to do.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::bridges::{self, Bridge};
use crate::cluster::addresses::Pool;
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::mesh_pool::MeshPool;
use crate::cluster::node::NodeCondition;
use crate::cluster::state::ClusterState;
use crate::id::{MeshKey, NodeName};
use crate::manifest::spec::NetworkMode;

/// The mesh interface's name.
pub const INTERFACE: &str = "jaco-wg";
/// The largest packet of the mesh, in bytes, where the hosts' network takes 1,500; the bridges have
/// the same limit.
pub const MTU: u16 = 1420;
/// The smallest MTU of any link (RFC 8200).
const MIN_MTU: u16 = 1280;
/// Bytes that WireGuard, UDP and IPv4 or IPv6 add to a packet.
const IPV4_OVERHEAD: u16 = 60;
const IPV6_OVERHEAD: u16 = 80;
/// WireGuard pads packets to a multiple of this; in user space, up to [`MTU`].
const PADDING: u16 = 16;
/// Seconds between packets that keep a way through firewalls open.
pub const KEEPALIVE: u16 = 25;

/// What this node's end of the mesh should be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredMesh {
    /// The node's own /32.
    pub address: Ipv4Addr,
    pub peers: BTreeMap<MeshKey, Peer>,
    /// What is let through the engine's own rules, and what is not.
    pub engine_rules: Vec<EngineRule>,
}

/// The former name of [`DesiredMesh`].
pub use DesiredMesh as Mesh;

/// Another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub key: MeshKey,
    /// Where its WireGuard listens.
    pub endpoint: SocketAddr,
    /// What is behind it: its own mesh address and those of its replicas.
    pub allowed: BTreeSet<Ipv4Addr>,
}

/// A rule among the engine's own. These also protect while the table of the packet filter, which
/// contains them and more, is missing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EngineRule {
    /// Between hosts this goes through unchanged; networks, as `a.b.c.d/n`.
    Accept { from: String, to: String },
    /// What a bridge brings comes from these addresses, and goes to no others of the pool.
    Confine {
        bridge: String,
        first: Ipv4Addr,
        last: Ipv4Addr,
        pool: String,
    },
}

impl DesiredMesh {
    /// The /32s that are routed into the mesh.
    pub fn routes(&self) -> BTreeSet<Ipv4Addr> {
        let peers = self.peers.values();
        peers
            .flat_map(|peer| peer.allowed.iter().copied())
            .collect()
    }
}

/// One thing to do about peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerAction {
    /// Add a peer, or make it like this.
    Set(Peer),
    /// Forget a peer.
    Remove(MeshKey),
}

/// One thing to do about routes into the mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteAction {
    Add(Ipv4Addr),
    Remove(Ipv4Addr),
}

/// This node's mesh; `None` when it is no member (any more). A node whose host is a name is no
/// peer until `resolve` knows the name.
pub fn desired(
    state: &ClusterState,
    node: &NodeName,
    resolve: impl Fn(&str) -> Option<IpAddr>,
) -> Option<DesiredMesh> {
    let me = state.nodes.get(node)?;
    let pools = pools(state)?;
    let mut behind: BTreeMap<&NodeName, BTreeSet<Ipv4Addr>> = BTreeMap::new();
    for replica in state.replicas().filter(|replica| replica.node != *node) {
        let addresses = behind.entry(&replica.node).or_default();
        addresses.extend(replica.addresses.values());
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

/// True when packets from one node reach replicas on the other, as far as the state shows.
pub fn reaches(state: &ClusterState, from: &NodeName, to: &NodeName) -> bool {
    let meshed = |name: &NodeName| {
        let node = state.nodes.get(name)?;
        node.report.as_ref()?.mesh.as_ref()?;
        Some(node.condition)
    };
    from == to || meshed(from).is_some() && meshed(to) == Some(NodeCondition::Reachable)
}

/// Where nodes dial a replica: at its first address or, when it has its host's network, at the mesh
/// address of its node.
pub fn dialled_at(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
) -> Option<Ipv4Addr> {
    let service = deployment.service_of(replica)?;
    if service.network_mode != NetworkMode::Host {
        return replica.address();
    }
    let node = state.nodes.get(&replica.node)?;
    // Without its mesh interface the address is nobody's, and would be dialled on the internet.
    node.report.as_ref()?.mesh.as_ref()?;
    Some(node.mesh_address)
}

/// The address of the host of `host:port`.
pub(super) fn resolved(address: &str, resolve: &impl Fn(&str) -> Option<IpAddr>) -> Option<IpAddr> {
    let (host, _) = address.rsplit_once(':')?;
    resolve(host.trim_matches(['[', ']']))
}

/// Every /16 that addresses were taken from, and the pool of mesh addresses.
fn pools(state: &ClusterState) -> Option<(BTreeSet<Pool>, MeshPool)> {
    let cluster = state.cluster.as_ref()?;
    let taken = state.subnets.values();
    let mut pools: BTreeSet<Pool> = taken.map(|subnet| Pool::around(subnet.base)).collect();
    pools.insert(cluster.ipam_pool);
    Some((pools, cluster.mesh_pool))
}

/// Containers to containers, and nodes to containers. Which containers may talk is decided by
/// the firewall, which sees the packet too; none leaves its own network in either case.
fn engine_rules<'a>(
    pools: &BTreeSet<Pool>,
    mesh: MeshPool,
    bridges: impl Iterator<Item = &'a Bridge>,
) -> Vec<EngineRule> {
    let mut engine_rules = Vec::new();
    for to in pools {
        let to = to.to_string();
        let from = pools.iter().map(Pool::to_string).chain([mesh.to_string()]);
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

/// What turns the observed peers into the wanted ones; removals first, since an address belongs
/// to one peer at a time.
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
    // A peer that only loses addresses goes before those that may gain them.
    let gains = |peer: &Peer| {
        let before = observed.iter().find(|seen| seen.key == peer.key);
        !before.is_some_and(|before| peer.allowed.is_subset(&before.allowed))
    };
    changed.sort_by_key(|peer| gains(peer));
    gone.chain(changed.into_iter().cloned().map(PeerAction::Set))
        .collect()
}

/// What turns the observed routes into the wanted ones.
pub fn diff_routes(desired: &DesiredMesh, observed: &BTreeSet<Ipv4Addr>) -> Vec<RouteAction> {
    let wanted = desired.routes();
    let stale = observed.difference(&wanted).copied();
    let missing = wanted.difference(observed).copied();
    stale
        .map(RouteAction::Remove)
        .chain(missing.map(RouteAction::Add))
        .collect()
}
