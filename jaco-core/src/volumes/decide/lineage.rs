//! Passes the identity of a replica with data on to its replacement.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::lineage::{LineageRecord, VacantIdentity};
use crate::cluster::queries::lineage::{has_distinct_replicas, has_identity};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NetworkName, NodeName, ServiceName};

/// Keeps the identity of a replica that is about to be removed.
pub(super) fn vacate(state: &mut ClusterState, replica: &Replica) {
    let name = &replica.deployment;
    let deployment = &state.deployments[name];
    let known = LineageRecord::of(state, name);
    let mut record = known.clone();
    record.origins.remove(&replica.id);

    if replica.number > 0 && has_identity(state, deployment, replica) {
        // The former address of an only replica leads to its replacement, and holds connections
        // until that is ready.
        let mut addresses = replica.addresses.clone();
        if !replica.is_stopped() || !has_distinct_replicas(deployment, &replica.service) {
            addresses.clear();
        }

        record.add_vacant(VacantIdentity {
            service: replica.service.clone(),
            origin: known.origin(replica),
            node: replica.node.clone(),
            addresses,
        });
    }

    if record != known {
        state.lineage.insert(name.clone(), record);
    }
}

/// Returns the addresses that the next replica of a service on a node should get.
pub(crate) fn addresses(
    state: &ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
    node: &NodeName,
) -> BTreeMap<NetworkName, Ipv4Addr> {
    let mut record = LineageRecord::of(state, name);

    take_vacant(
        &mut record,
        state.deployments.get(name).map(AsRef::as_ref),
        service,
        node,
    )
    .map(|vacant| vacant.addresses)
    .unwrap_or_default()
}

/// Gives a vacant identity to a replica that is about to be added.
pub(crate) fn inherit(state: &mut ClusterState, replica: &Replica) {
    let name = &replica.deployment;
    let Some(mut record) = state
        .lineage
        .get(name)
        .cloned()
        .filter(|_| replica.number > 0)
    else {
        return;
    };

    // After a delete, the numbers start again, and a sibling may have this one as its origin.
    let deployment = &state.deployments[name];
    let siblings = deployment.replicas_of(&replica.service);
    let taken: BTreeSet<u64> = siblings.map(|sibling| record.origin(sibling)).collect();
    let origin = take_vacant(
        &mut record,
        Some(deployment),
        &replica.service,
        &replica.node,
    )
    .map(|vacant| vacant.origin)
    .or_else(|| (replica.number..).find(|number| !taken.contains(number)));

    if let Some(origin) = origin.filter(|origin| *origin != replica.number) {
        record.origins.insert(replica.id.clone(), origin);
    }
    state.lineage.insert(name.clone(), record);
}

/// Takes the identity that has left this node last. Without one, the data has moved here, or the
/// node is gone. That is not the case for a node that still runs the service.
fn take_vacant(
    record: &mut LineageRecord,
    deployment: Option<&Deployment>,
    service: &ServiceName,
    node: &NodeName,
) -> Option<VacantIdentity> {
    let is_free = |vacant: &VacantIdentity| {
        let mut replicas = deployment
            .iter()
            .flat_map(|known| known.replicas_of(service));
        vacant.node == *node || replicas.all(|replica| replica.node != vacant.node)
    };

    let position = (0..record.vacant.len())
        .filter(|position| record.vacant[*position].service == *service)
        .filter(|position| is_free(&record.vacant[*position]))
        .max_by_key(|position| record.vacant[*position].node == *node)?;

    Some(record.vacant.remove(position))
}
