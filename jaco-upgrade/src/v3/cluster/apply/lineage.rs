use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use crate::v3::cluster::deployment::{Deployment, Replica};
use crate::v3::cluster::lineage::{
    LineageRecord, VacantIdentity, has_distinct_replicas, has_identity,
};
use crate::v3::cluster::state::ClusterState;
use crate::v3::id::{DeploymentName, NetworkName, NodeName, ServiceName};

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
        if !replica.is_stopped() || !has_distinct_replicas(state, deployment, &replica.service) {
            addresses.clear();
        }

        record.add_vacant(VacantIdentity {
            service: replica.service.clone(),
            origin: known.origin(replica),
            node: replica.node.clone(),
            addresses,
        });
    }

    if record != known && state.enter_format_3() {
        state.store_record(name.as_str(), &record);
    }
}

pub(super) fn addresses(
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

pub(super) fn inherit(state: &mut ClusterState, replica: &Replica) {
    let name = replica.deployment.as_str();
    let Some(mut record) = state
        .record::<LineageRecord>(name)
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
    state.store_record(name, &record);
}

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
