//! Record updates that several commands share.

use std::sync::Arc;

use super::{host_data, lineage, mounts};
use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Deployment, KEPT_REVISIONS, Phase, Replica};
use crate::cluster::node::Node;
use crate::cluster::rollout::Rollout;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Identity, NodeName, ReplicaId};
use crate::network::decide::addresses;

/// Updates a node.
///
/// # Errors
///
/// `node_not_found`.
pub(crate) fn update_node(
    state: &mut ClusterState,
    name: &NodeName,
    change: impl FnOnce(&mut Node),
) -> Applied {
    let mut node = Arc::clone(state.node(name)?);
    change(Arc::make_mut(&mut node));
    state.nodes.insert(name.clone(), node);
    Ok(Outcome::Done)
}

/// Records drain progress after a replica has left the node.
fn record_drain_progress(state: &mut ClusterState, name: &NodeName) {
    let now = state.clock;
    let Some(node) = state
        .nodes
        .get_mut(name)
        .filter(|node| node.drain.is_some())
    else {
        return;
    };
    if let Some(drain) = &mut Arc::make_mut(node).drain {
        drain.progressed_at = now;
    }
}

/// Updates a replica if it still exists.
pub(crate) fn change_replica(
    state: &mut ClusterState,
    name: &DeploymentName,
    id: &ReplicaId,
    change: impl FnOnce(&mut Replica),
) {
    let Some(deployment) = state.deployments.get_mut(name) else {
        return;
    };
    let deployment: &mut Deployment = Arc::make_mut(deployment);
    if let Some(replica) = deployment.replicas.get_mut(id) {
        change(Arc::make_mut(replica));
    }
}

/// Stops a replica, and drains it first if it serves.
pub(crate) fn retire_replica(state: &mut ClusterState, replica: &Replica) {
    let phase = if replica.is_serving() {
        Phase::Draining {
            index: state.index,
            since: state.clock,
        }
    } else {
        Phase::Stopping
    };

    change_replica(state, &replica.deployment, &replica.id, |replica| {
        replica.phase = phase;
    });
}

/// Removes a replica's record and releases its addresses and any subnet that is now unused.
pub(crate) fn forget_replica(state: &mut ClusterState, name: &DeploymentName, id: &ReplicaId) {
    let replica = state
        .deployments
        .get(name)
        .and_then(|it| it.replicas.get(id));
    if let Some(replica) = replica.cloned() {
        mounts::record_last_use(state, &replica);
        host_data::before_removal(state, &replica);
        lineage::vacate(state, &replica);
    }
    let Some(deployment) = state.deployments.get_mut(name) else {
        return;
    };
    let deployment: &mut Deployment = Arc::make_mut(deployment);
    let Some(replica) = deployment.replicas.remove(id) else {
        return;
    };
    deployment.one_offs.remove(&replica.service);
    if replica.number == 0 {
        // The next global replica on this node gets the same id, so it needs a higher generation.
        let counter = deployment.counters.entry(replica.service.clone());
        let counter = counter.or_default();
        *counter = replica.generation.max(*counter);
    }
    record_drain_progress(state, &replica.node);
    addresses::release(state, &replica);
    release_unused_subnets(state, name);
    prune_revisions(state, name);
}

/// Releases the subnets of a deployment's networks that are neither declared nor in use.
pub(crate) fn release_unused_subnets(state: &mut ClusterState, name: &DeploymentName) {
    let declared = state
        .deployments
        .get(name)
        .filter(|deployment| !deployment.deleting);
    let declared = declared.map(|deployment| Arc::clone(deployment.spec()));
    let unused: Vec<_> = state
        .subnets
        .iter()
        .filter(|(scope, subnet)| scope.deployment == *name && subnet.is_unused())
        .filter(|(scope, _)| {
            !declared
                .as_ref()
                .is_some_and(|spec| spec.networks.contains_key(&scope.network))
        })
        .map(|(scope, subnet)| (scope.clone(), subnet.to_string()))
        .collect();
    for (scope, subnet) in unused {
        addresses::release_subnet(state, &scope);
        let system = Identity::new("system");
        let payload: &[(&str, &dyn std::fmt::Display)] =
            &[("network", &scope), ("subnet", &subnet)];
        record(state, &system, EventType::SubnetReleased, payload);
    }
}

/// Drops old revisions, except those that are in use, the last healthy one and the latest releases.
pub(crate) fn prune_revisions(state: &mut ClusterState, name: &DeploymentName) {
    let Some(deployment) = state.deployments.get(name) else {
        return;
    };
    if deployment.revisions.len() <= KEPT_REVISIONS {
        return;
    }
    let surplus = deployment.revisions.len() - KEPT_REVISIONS;
    let in_use = |number: &u64| {
        let rolled_from = |r: &Rollout| r.is_moving() && r.from == *number;
        deployment
            .replicas_and_standbys()
            .any(|r| r.revision == *number)
            || deployment
                .one_offs
                .values()
                .any(|it| it.revision == *number)
            || deployment.rollouts.values().any(rolled_from)
            || deployment.ran_whole == Some(*number)
            || state.managed_volumes(name).any(|(volume, record)| {
                record.history.files_of == Some(*number)
                    && deployment
                        .spec()
                        .volumes
                        .values()
                        .any(|used| used.engine_name == volume)
            })
    };
    let lasting = deployment.lasting_revisions();
    let is_lasting = |number: &u64| lasting.contains(number);
    let dropped: Vec<u64> = deployment
        .revisions
        .keys()
        .take(surplus)
        .copied()
        .filter(|number| !in_use(number) && !is_lasting(number))
        .collect();
    let mut deployment = Arc::clone(deployment);
    for number in dropped {
        Arc::make_mut(&mut deployment).revisions.remove(&number);
    }
    state.deployments.insert(name.clone(), deployment);
}
