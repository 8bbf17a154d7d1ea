//! Allocates and releases subnets and addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use crate::cluster::addresses::{AddressKeeper, Scope, Subnet};
use crate::cluster::deployment::Replica;
use crate::cluster::mesh_pool::MeshPool;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, MemberId, NetworkName, ReplicaId};
use crate::manifest::spec::ServiceKind;
use crate::time::Timestamp;

/// Allocates the lowest free /24 to `scope` unless it already has one. Returns true if a subnet was
/// allocated.
///
/// # Errors
///
/// `subnet_pool_exhausted` if all 256 subnets are in use.
pub(crate) fn ensure_subnet(state: &mut ClusterState, scope: &Scope) -> Result<bool, Error> {
    if state.subnets.contains_key(scope) {
        return Ok(false);
    }
    let pool = match &state.cluster {
        Some(cluster) => cluster.ipam_pool,
        None => {
            return Err(Error::internal(
                "cannot allocate a subnet before the cluster is initialized",
            ));
        }
    };
    let taken: BTreeSet<Ipv4Addr> = state.subnets.values().map(|subnet| subnet.base).collect();
    let now = state.clock;
    let is_cooling_down = |resting: &BTreeMap<u8, Timestamp>| resting.values().any(|t| *t > now);
    let resting = state
        .resting_subnets
        .iter()
        .filter(|(_, resting)| is_cooling_down(resting));
    state.resting_subnets = resting
        .map(|(base, resting)| (*base, resting.clone()))
        .collect();
    let free = || pool.subnets().filter(|base| !taken.contains(base));
    // Reuse a recently released /24 only as a last resort, and keep its address cooldowns.
    let rested = free().find(|base| !state.resting_subnets.contains_key(base));
    let base = rested.or_else(|| free().next()).ok_or_else(|| {
        Error::new(
            ErrorCode::SubnetPoolExhausted,
            format!("no free /24 is left in {pool}"),
        )
        .with("pool", pool)
        .with("allocated", taken.len())
    })?;
    let resting = state.resting_subnets.remove(&base).unwrap_or_default();
    state.subnets.insert(
        scope.clone(),
        Subnet {
            base,
            used: BTreeMap::new(),
            kept: BTreeMap::new(),
            resting,
        },
    );
    Ok(true)
}

/// Releases the /24 of `scope`. The cooldowns of its addresses remain in effect.
pub(crate) fn release_subnet(state: &mut ClusterState, scope: &Scope) {
    if let Some(subnet) = state.subnets.remove(scope) {
        state.resting_subnets.insert(subnet.base, subnet.resting);
    }
}

/// Allocates an address for a replica in each network, atomically.
///
/// # Errors
///
/// `subnet_pool_exhausted` if any of the networks has no free address.
pub(crate) fn allocate(
    state: &mut ClusterState,
    keeper: &AddressKeeper,
    networks: impl Iterator<Item = NetworkName>,
    inherited: &BTreeMap<NetworkName, Ipv4Addr>,
    replica: &ReplicaId,
) -> Result<BTreeMap<NetworkName, Ipv4Addr>, Error> {
    let now = state.clock;
    let mut addresses = BTreeMap::new();
    let mut subnets = state.subnets.clone();
    for network in networks {
        let scope = Scope::new(&keeper.deployment, &network);
        let subnet = subnets
            .get_mut(&scope)
            .ok_or_else(|| Error::internal(format!("network {scope} has no subnet")))?;
        let address = inherited
            .get(&network)
            .and_then(|address| subnet.take_kept(*address, replica, keeper))
            .or_else(|| subnet.allocate(replica, keeper, now))
            .ok_or_else(|| exhausted(&scope, subnet))?;
        addresses.insert(network, address);
    }
    state.subnets = subnets;
    Ok(addresses)
}

fn exhausted(scope: &Scope, subnet: &Subnet) -> Error {
    let message = format!("no free address is left in network {scope} ({subnet})");
    Error::new(ErrorCode::SubnetPoolExhausted, message)
        .with("pool", subnet)
        .with("allocated", subnet.used.len() + subnet.kept.len())
}

/// Releases all addresses of a replica and starts their cooldown.
pub(crate) fn release(state: &mut ClusterState, replica: &Replica) {
    let now = state.clock;
    let keeper = AddressKeeper {
        deployment: replica.deployment.clone(),
        service: replica.service.clone(),
        node: replica.node.clone(),
    };

    for network in replica.addresses.keys() {
        let is_kept = is_on_network(state, &keeper, network);
        let scope = Scope::new(&replica.deployment, network);
        if let Some(subnet) = state.subnets.get_mut(&scope) {
            subnet.release(&replica.id, is_kept.then_some(&keeper), now);
        }
    }
}

/// Frees the addresses kept for services of a deployment that are no longer on their network.
pub(crate) fn release_kept(state: &mut ClusterState, name: &DeploymentName) {
    let subnets = state.subnets.clone();
    let usable = subnets.iter();
    let usable = usable.filter(|(scope, _)| scope.deployment == *name || scope.network.is_shared());

    for (scope, subnet) in usable {
        let is_gone = |keeper: &AddressKeeper| {
            keeper.deployment == *name && !is_on_network(state, keeper, &scope.network)
        };
        if subnet.kept().any(|(_, keeper)| is_gone(&keeper)) {
            let mut subnet = subnet.clone();
            subnet.release_kept(is_gone);
            state.subnets.insert(scope.clone(), subnet);
        }
    }
}

/// Returns true if the current revision has the keeper as a long-running service on `network`.
fn is_on_network(state: &ClusterState, keeper: &AddressKeeper, network: &NetworkName) -> bool {
    let deployment = state.deployments.get(&keeper.deployment);
    let deployment = deployment.filter(|deployment| !deployment.deleting);
    let service = deployment.and_then(|deployment| deployment.spec().services.get(&keeper.service));

    service.is_some_and(|service| {
        service.kind == ServiceKind::Service && service.networks.contains_key(network)
    })
}

/// Returns a free mesh address for `member`. Member ids are never reused, so an address is reused
/// as late as the pool size allows.
///
/// # Errors
///
/// `subnet_pool_exhausted` if all addresses are in use.
pub(crate) fn allocate_mesh(
    state: &ClusterState,
    pool: MeshPool,
    member: MemberId,
) -> Result<Ipv4Addr, Error> {
    let taken = |address: &Ipv4Addr| state.nodes.values().any(|n| n.mesh_address == *address);
    let free = pool.hosts(member).find(|address| !taken(address));
    free.ok_or_else(|| {
        let message = format!("no mesh address is left in {pool}");
        Error::new(ErrorCode::SubnetPoolExhausted, message)
            .with("pool", pool)
            .with("allocated", state.nodes.len())
    })
}
