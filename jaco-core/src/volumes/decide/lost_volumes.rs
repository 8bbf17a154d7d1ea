//! Records which volumes have lost their data, with their node or on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::copy_records::{change, holds};
use super::records::forget_replica;
use crate::cluster::per_node_losses::PerNodeLosses;
use crate::cluster::queries::lost_volumes::{is_dormant, is_only_copy};
use crate::cluster::queries::per_node_losses::last_use;
use crate::cluster::queries::volume_users::volume_users;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::VolumeId;
use crate::id::NodeName;

/// Marks the volumes whose current data is on `node`, which must still be a member.
pub(crate) fn record(state: &mut ClusterState, node: &NodeName) {
    for (name, volumes) in &state.volumes.clone() {
        let deployment = state.deployments.get(name).cloned();

        for (volume, holders) in volumes {
            let is_lost = if is_dormant(state, name, volume) {
                holders.get(node) == holders.values().max()
            } else {
                deployment
                    .as_ref()
                    .is_some_and(|user| is_only_copy(user, volume, holders, node))
            };

            if is_lost {
                change(state, name, volume, |record| {
                    record.lost_with = Some(node.clone());
                });
            }
        }
    }
}

/// Marks the named volumes of a restored cluster as lost. Those that its first node may have count
/// as missing there, until it reports them. None starts empty.
pub(crate) fn expect_on(state: &mut ClusterState, before: &ClusterState, node: &NodeName) {
    for name in before.volumes.keys() {
        let live = before.deployments.get(name).cloned();
        let Some(deployment) = live.or_else(|| before.deleted(name).ok()) else {
            continue;
        };

        for volume in deployment
            .spec()
            .volumes
            .values()
            .filter(|volume| volume.is_plain())
        {
            let volume = &volume.engine_name;
            let holders = before.volumes[name].get(volume).into_iter().flatten();
            let Some((holder, _)) = holders.max_by_key(|(_, last_use)| **last_use) else {
                continue;
            };

            // The only host may have a new name.
            let holder = if before.nodes.len() == 1 {
                node
            } else {
                holder
            };
            if holder == node {
                let volumes = state.volumes.entry(name.clone()).or_default();
                volumes.insert(volume.clone(), [(node.clone(), state.index)].into());
            }
            change(state, name, volume, |record| {
                record.lost_with = Some(holder.clone());
            });
        }
    }
}

/// Marks the volume of one node as missing, and drops the replicas that mount it there.
pub(super) fn begin_per_node(state: &mut ClusterState, id: &VolumeId) {
    let users = Vec::from_iter(volume_users(state, id).into_iter().cloned());
    for user in users {
        forget_replica(state, &id.deployment, &user);
    }

    let mut losses = PerNodeLosses::of(state, &id.deployment);
    if let Some(index) = last_use(state, &id.deployment, &id.volume, &id.node) {
        let nodes = losses.volumes.entry(id.volume.clone()).or_default();
        nodes.insert(id.node.clone(), index);
    }

    state.per_node_losses.insert(id.deployment.clone(), losses);
    state.ground = state.index;
}

/// Ends the loss of one node's volume, which has returned or been replaced.
pub(crate) fn end_per_node(state: &mut ClusterState, id: &VolumeId) {
    let name = &id.deployment;
    if !state.per_node_losses.contains_key(name) {
        return;
    }

    let mut losses = PerNodeLosses::of(state, &id.deployment);
    if let Some(nodes) = losses.volumes.get_mut(&id.volume) {
        nodes.remove(&id.node);
    }

    if losses.volumes.values().all(BTreeMap::is_empty) {
        state.per_node_losses.remove(name);
    } else {
        state.per_node_losses.insert(name.clone(), losses);
    }

    // The planner looks only at deployments that have changed.
    if let Some(waiting) = state.deployments.get_mut(&id.deployment) {
        Arc::make_mut(waiting).ground = state.index;
    }
}

/// Returns true for the older volume that a scale-down has left on a node, while the current one is
/// lost. Removing it does not accept that loss.
pub(crate) fn is_bystander(state: &ClusterState, id: &VolumeId) -> bool {
    let record = state.volume_copies.record(&id.deployment, &id.volume);
    let lost_with = record.and_then(|record| record.lost_with.as_ref());

    lost_with.is_some_and(|node| *node != id.node)
        && holds(state, &id.deployment, &id.volume, &id.node)
}
