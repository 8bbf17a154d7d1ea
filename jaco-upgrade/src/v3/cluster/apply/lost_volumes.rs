use std::collections::BTreeMap;
use std::sync::Arc;

use super::copy_records::{change, holds};
use super::records::forget_replica;
use crate::v3::cluster::lost_volumes::{is_dormant, is_only_copy};
use crate::v3::cluster::per_node_losses::{PerNodeLosses, last_use};
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::volume_users::volume_users;
use crate::v3::cluster::volumes::VolumeId;
use crate::v3::id::NodeName;

pub(super) fn record(state: &mut ClusterState, node: &NodeName) {
    for (name, volumes) in &state.volumes.clone() {
        let deployment = state.deployments.get(name).cloned();

        for (volume, holders) in volumes {
            let is_lost = if is_dormant(state, name, volume) {
                holders.get(node) == holders.values().max() && state.enter_format_3()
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

    state.store_record(id.deployment.as_str(), &losses);
    state.ground = state.index;
}

pub(super) fn end_per_node(state: &mut ClusterState, id: &VolumeId) {
    let name = id.deployment.as_str();
    if !state.has_record::<PerNodeLosses>(name) {
        return;
    }

    let mut losses = PerNodeLosses::of(state, &id.deployment);
    if let Some(nodes) = losses.volumes.get_mut(&id.volume) {
        nodes.remove(&id.node);
    }

    if losses.volumes.values().all(BTreeMap::is_empty) {
        state.remove_record::<PerNodeLosses>(name);
    } else {
        state.store_record(name, &losses);
    }

    // The planner looks only at deployments that have changed.
    if let Some(waiting) = state.deployments.get_mut(&id.deployment) {
        Arc::make_mut(waiting).ground = state.index;
    }
}

pub(super) fn is_bystander(state: &ClusterState, id: &VolumeId) -> bool {
    let record = state.volume_copies.record(&id.deployment, &id.volume);
    let lost_with = record.and_then(|record| record.lost_with.as_ref());

    state.has_format_3()
        && lost_with.is_some_and(|node| *node != id.node)
        && holds(state, &id.deployment, &id.volume, &id.node)
}
