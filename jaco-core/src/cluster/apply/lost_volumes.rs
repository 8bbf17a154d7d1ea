//! Records which volumes lose their data when a node is removed.

use super::copy_records::change;
use crate::cluster::lost_volumes::{is_dormant, is_only_copy};
use crate::cluster::state::ClusterState;
use crate::id::NodeName;

/// Marks the volumes whose current data is on `node`, which must still be a member.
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

/// Marks the named volumes of a restored cluster as lost. Those that its first node may have count
/// as missing there, until it reports them. None starts empty.
pub(super) fn expect_on(state: &mut ClusterState, before: &ClusterState, node: &NodeName) {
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
