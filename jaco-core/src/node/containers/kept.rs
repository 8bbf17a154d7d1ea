//! Finds the containers that `jaco stop` and `jaco restart` stop without removing them.

use crate::cluster::ClusterState;
use crate::cluster::deployment::Phase;
use crate::cluster::engine::{ContainerStatus, ObservedContainer};
use crate::id::NodeName;

/// Returns true for a container that must not run now, and that a later replica takes over.
pub fn is_kept(state: &ClusterState, node: &NodeName, container: &ObservedContainer) -> bool {
    let has_files = matches!(
        container.status,
        ContainerStatus::Running | ContainerStatus::Paused | ContainerStatus::Exited
    );

    has_files
        && state.deployments.values().any(|deployment| {
            let kept = deployment.kept_containers.get(&container.replica);

            kept.is_some_and(|kept| {
                let present = deployment.replicas.get(&container.replica);
                kept.replica.node == *node
                    && kept.replica.spec_hash.as_str() == container.spec_hash
                    && present.is_none_or(|replica| replica.phase == Phase::Stopping)
            })
        })
}

/// Returns true for a kept container that has stopped. It counts as removed until it starts again.
pub fn is_at_rest(state: &ClusterState, node: &NodeName, container: &ObservedContainer) -> bool {
    container.status == ContainerStatus::Exited && is_kept(state, node, container)
}
