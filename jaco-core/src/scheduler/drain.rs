//! Node drains: the replicas that must still move, and the timeout.

use std::sync::Arc;
use std::time::Duration;

use super::ties;
use crate::cluster::command::Step;
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::queries::kept_data;
use crate::cluster::state::ClusterState;
use crate::cluster::sync_pair::SyncPhase;
use crate::id::NodeName;
use crate::manifest::spec::ServiceSpec;
use crate::time::Timestamp;

/// Time without progress after which a drain times out.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(300);

/// Returns the replicas that must still leave a node. Stateful and completed ones stay.
pub fn remaining<'a>(
    state: &'a ClusterState,
    node: &'a NodeName,
) -> impl Iterator<Item = &'a Arc<Replica>> {
    let deployments = state.deployments.values();
    deployments.flat_map(move |deployment| {
        let movable = |replica: &&Arc<Replica>| {
            let service = deployment.service_of(replica);
            let keeps_data = |service: &ServiceSpec| {
                kept_data::keeps_data(state, &deployment.name, service)
                    && !ties::may_leave(state, deployment, service, replica)
                    && !has_successor(state, deployment, replica)
            };
            let stays = |service: &ServiceSpec| replica.is_done(service) || keeps_data(service);
            let stays = replica.has_ended() || service.is_some_and(stays);
            replica.node == *node && !stays
        };
        deployment.replicas.values().filter(movable)
    })
}

/// Returns true if a standby on a node that is not draining is about to take over.
fn has_successor(state: &ClusterState, deployment: &Deployment, replica: &Replica) -> bool {
    deployment.pair_of(replica).is_some_and(|(_, pair)| {
        let standby = pair.standby.as_ref();

        pair.phase > SyncPhase::Ending
            && standby.is_some_and(|standby| !state.is_draining(&standby.node))
    })
}

/// Returns a step for each drain that has timed out.
pub(super) fn timeouts(state: &ClusterState, now: Timestamp) -> Vec<Step> {
    let late = state.nodes.values().filter(|node| {
        let over = |at| now >= at && remaining(state, &node.name).next().is_some();
        drain_deadline(node).is_some_and(over)
    });
    let node = |node: &Arc<crate::cluster::node::Node>| node.name.clone();
    late.map(|late| Step::DrainTimeout { node: node(late) })
        .collect()
}

/// Returns the time at which a node's drain times out.
pub(super) fn drain_deadline(node: &crate::cluster::node::Node) -> Option<Timestamp> {
    let drain = node.drain.filter(|drain| !drain.timed_out)?;
    Some(drain.progressed_at + DRAIN_TIMEOUT)
}
