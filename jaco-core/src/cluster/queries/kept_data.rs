//! Detects stateful services, whose replicas wait for their node and cannot run twice.

use crate::cluster::state::ClusterState;

use crate::id::DeploymentName;
use crate::manifest::spec::ServiceSpec;

/// Returns true if the service's replicas keep data on their nodes, according to its manifests or
/// its image.
pub fn keeps_data(
    state: &ClusterState,
    deployment: &DeploymentName,
    service: &ServiceSpec,
) -> bool {
    let deployment = state.deployments.get(deployment);
    let spec = deployment.map(|deployment| deployment.spec());

    // The only writer of remote storage waits too, since it may still run on its lost node.
    let mut mounts = service.container.mounts.iter();
    let may_overlap = service.replicas > 1 || mounts.all(|mount| mount.read_only);
    let is_free = may_overlap && spec.is_some_and(|spec| spec.has_only_remote_data(service));

    service.is_stateful() && !is_free || service.has_unnamed_volume()
}
