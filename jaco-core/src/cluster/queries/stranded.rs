//! Stateless replicas on a lost node.
//!
//! A node counts as lost while its daemon or its engine is silent, and its containers may be
//! serving all the while. A replica therefore keeps its record until a replacement serves. If
//! the node returns first, the replica continues in the same container.
//!
//! If only the engine is slow, the daemon knows that the containers were not stopped. They then
//! keep their traffic in the meantime, and a job is not started a second time.

use std::sync::Arc;

use super::kept_data::keeps_data;
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::node::NodeCondition;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::manifest::spec::ServiceSpec;

/// The name of the host problem that a node reports while its engine times out.
pub(crate) const SLOW_ENGINE: &str = "slow_engine";

/// Returns true if a node's daemon responds, and reports that its engine times out.
pub(crate) fn has_slow_engine(state: &ClusterState, node: &NodeName) -> bool {
    let node = state.nodes.get(node);
    let reachable = node.filter(|node| node.condition == NodeCondition::Reachable);
    let report = reachable.and_then(|node| node.report.as_ref());
    report.is_some_and(|report| report.host.contains_key(SLOW_ENGINE))
}

/// Returns true for a started replica whose engine times out, and has therefore not stopped it.
pub(crate) fn runs_behind_slow_engine(state: &ClusterState, replica: &Replica) -> bool {
    replica.is_started() && has_slow_engine(state, &replica.node)
}

/// Returns true for a retired replica that a slow engine has not stopped, while its service is
/// still wanted and has no other replica that serves.
pub(crate) fn is_last_resort(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
) -> bool {
    let is_wanted = |service: &ServiceSpec| service.replicas > 0;
    let mut peers = deployment.replicas_of(&replica.service);

    replica.phase != Phase::Active
        && replica.observed.state == ReplicaState::Running
        && has_slow_engine(state, &replica.node)
        && deployment
            .spec()
            .services
            .get(&replica.service)
            .is_some_and(is_wanted)
        && !peers.any(|peer| peer.is_serving())
}

/// Returns true for a stateless replica that had a container when its node was lost.
pub(crate) fn is_stranded(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
) -> bool {
    let is_stateless = |service: &ServiceSpec| !keeps_data(state, &deployment.name, service);

    !replica.service.is_one_off()
        && replica.is_started()
        && state.is_lost(&replica.node)
        && deployment.service_of(replica).is_some_and(is_stateless)
}

/// Returns true if clients should avoid a replica, because it is stranded and another one serves.
pub(crate) fn is_avoided(state: &ClusterState, deployment: &Deployment, replica: &Replica) -> bool {
    let mut peers = deployment.replicas_of(&replica.service);

    is_stranded(state, deployment, replica)
        && peers.any(|peer| peer.is_serving() && !state.is_lost(&peer.node))
}

/// Returns a deployment as the replicas on `node` must see it. A stranded replica on another node
/// meets no dependency, since its container may be gone.
pub(crate) fn without_stranded(
    state: &ClusterState,
    deployment: &Arc<Deployment>,
    node: &NodeName,
) -> Arc<Deployment> {
    let mut visible = Arc::clone(deployment);

    for replica in deployment.replicas.values() {
        if replica.node != *node && is_stranded(state, deployment, replica) {
            Arc::make_mut(&mut visible).replicas.remove(&replica.id);
        }
    }
    visible
}
