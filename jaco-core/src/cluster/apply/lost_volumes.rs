//! Records which volumes lose their data when a node is removed.

use std::collections::BTreeMap;

use super::copy_records::change;
use crate::cluster::deployment::Deployment;
use crate::cluster::lost_volumes::{is_mounted, users};
use crate::cluster::state::ClusterState;
use crate::id::NodeName;

/// Marks the volumes whose current data is on `node`, which must still be a member.
pub(super) fn record(state: &mut ClusterState, node: &NodeName) {
    for (name, volumes) in &state.volumes.clone() {
        let Some(deployment) = state.deployments.get(name).cloned() else {
            continue;
        };

        for (volume, holders) in volumes {
            if is_on_disk(&deployment, volume) && has_only_copy(&deployment, volume, holders, node)
            {
                change(state, name, volume, |record| {
                    record.lost_with = Some(node.clone());
                });
            }
        }
    }
}

/// Returns true for a volume that the deployment mounts and that no driver stores elsewhere.
fn is_on_disk(deployment: &Deployment, volume: &str) -> bool {
    let spec = deployment.spec();
    let mut declared = spec.volumes.values();
    let has_driver = declared.any(|other| other.engine_name == volume && !other.is_plain());

    let mut services = spec.services.iter();
    !deployment.deleting && !has_driver && services.any(|service| is_mounted(spec, service, volume))
}

/// Returns true if the volume was last used on `node`, and no replica has its own copy elsewhere.
fn has_only_copy(
    deployment: &Deployment,
    volume: &str,
    holders: &BTreeMap<NodeName, u64>,
    node: &NodeName,
) -> bool {
    let mut users = users(deployment, volume).peekable();
    if users.peek().is_some() {
        return users.all(|replica| replica.node == *node);
    }

    let last_use = holders.get(node);
    last_use.is_some() && last_use == holders.values().max()
}
