//! Keeps containers, with their files, through `jaco stop` and `jaco restart`.
//!
//! Both commands record the replicas that they affect. These then leave as in any rollout, but
//! their nodes stop the containers without removing them. The next replica of the service on such a
//! node gets the same id and addresses, so the node starts the same container again.
//!
//! A record is dropped once no replica can use it, and the node then removes the container.

use std::sync::Arc;

use crate::cluster::deployment::{Deployment, KeptContainer, Phase, Replica};
use crate::cluster::lineage::LineageRecord;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::manifest::spec::{Placement, ServiceKind};

/// Records the containers that the current revision stops or restarts, and drops obsolete records.
pub(super) fn update(state: &mut ClusterState, name: &DeploymentName) {
    let Some(deployment) = state.deployments.get(name) else {
        return;
    };
    let mut kept = deployment.kept_containers.clone();

    for (id, container) in &deployment.kept_containers {
        if !is_needed(deployment, &container.replica) {
            kept.remove(id);
        }
    }
    for replica in deployment.replicas.values() {
        if is_needed(deployment, replica) && !kept.contains_key(&replica.id) {
            kept.insert(replica.id.clone(), record_of(state, replica));
        }
    }

    if kept != deployment.kept_containers {
        Arc::make_mut(&mut state.deployments[name]).kept_containers = kept;
    }
}

/// Updates the record of a replica that is about to be forgotten. It may have restarted since.
pub(super) fn refresh(state: &mut ClusterState, name: &DeploymentName, id: &ReplicaId) {
    if let Some(deployment) = state.deployments.get(name)
        && let Some(replica) = deployment.replicas.get(id)
        && deployment.kept_containers.contains_key(id)
    {
        let record = record_of(state, replica);
        let deployment = Arc::make_mut(&mut state.deployments[name]);
        deployment.kept_containers.insert(id.clone(), record);
    }
}

/// Returns the replica whose container the next replica of a service on `node` takes over.
pub(super) fn next_on(
    state: &ClusterState,
    deployment: &Deployment,
    service: &ServiceName,
    node: &NodeName,
) -> Option<Arc<Replica>> {
    let is_global = deployment.spec().services.get(service)?.placement == Placement::Global;

    // The replica inherits the identity that has left the node last.
    let mut vacant = LineageRecord::of(state, &deployment.name)
        .vacant
        .into_iter();
    let origin = vacant
        .rfind(|vacant| vacant.service == *service && vacant.node == *node)
        .map(|vacant| vacant.origin);

    deployment
        .stopped_containers(service)
        .filter(|kept| kept.replica.node == *node && (kept.replica.number == 0) == is_global)
        .max_by_key(|kept| Some(kept.origin) == origin)
        .map(|kept| Arc::clone(&kept.replica))
}

fn record_of(state: &ClusterState, replica: &Arc<Replica>) -> KeptContainer {
    KeptContainer {
        replica: Arc::clone(replica),
        origin: LineageRecord::of(state, &replica.deployment).origin(replica),
    }
}

/// Returns true if the container of a replica, present or former, can start again.
fn is_needed(deployment: &Deployment, replica: &Replica) -> bool {
    let name = &replica.service;
    let Some(service) = deployment.spec().services.get(name) else {
        return false;
    };
    if deployment.deleting
        || deployment.is_paired(replica)
        || service.kind != ServiceKind::Service
        || service.spec_hash != replica.spec_hash
    {
        return false;
    }

    let present = deployment.replicas.get(&replica.id);
    if let Some(active) = present.filter(|replica| replica.phase == Phase::Active) {
        let rollout = deployment.rollouts.get(name);
        return deployment.is_stopped(name)
            || rollout.is_some_and(|rollout| rollout.keeps_containers && rollout.renews(active));
    }

    let active = deployment.replicas_of(name);
    let active = active.filter(|replica| replica.phase == Phase::Active);
    let has_slot = service.replicas == 0
        || service.placement == Placement::Global
        || active.count() < service.replicas as usize;
    deployment.kept_containers.contains_key(&replica.id) && (has_slot || present.is_some())
}
