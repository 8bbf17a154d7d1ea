//! Records which volumes lose their data when a node is removed.

use super::copy_records::change;
use crate::cluster::lost_volumes::is_only_copy;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;

/// Marks the volumes whose current data is on `node`, which must still be a member.
pub(super) fn record(state: &mut ClusterState, node: &NodeName) {
    for (name, volumes) in &state.volumes.clone() {
        let Some(deployment) = state.deployments.get(name).cloned() else {
            continue;
        };

        for (volume, holders) in volumes {
            if is_only_copy(&deployment, volume, holders, node) {
                change(state, name, volume, |record| {
                    record.lost_with = Some(node.clone());
                });
            }
        }
    }
}
