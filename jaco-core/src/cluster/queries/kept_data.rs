//! Detects stateful services, whose replicas wait for their node and cannot run twice.

use crate::cluster::state::ClusterState;
use crate::cluster::volumes::unnamed;
use crate::cluster::written_binds;
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::spec::ServiceSpec;

/// Returns true if the service's replicas keep data on their nodes, according to its manifests,
/// its image or their writes to a bind.
pub fn keeps_data(
    state: &ClusterState,
    deployment: &DeploymentName,
    name: &ServiceName,
    service: &ServiceSpec,
) -> bool {
    let held = state.volumes.get(deployment);
    let deployment = state.deployments.get(deployment);
    let spec = deployment.map(|deployment| deployment.spec());

    // The only writer of remote storage waits too, since it may still run on its lost node.
    let mut mounts = service.container.mounts.iter();
    let may_overlap = service.replicas > 1 || mounts.all(|mount| mount.read_only);
    let is_free = may_overlap && spec.is_some_and(|spec| spec.has_only_remote_data(service));

    service.is_stateful() && !is_free
        || held.is_some_and(|volumes| unnamed(volumes, name, service).next().is_some())
        || deployment.is_some_and(|deployment| {
            !written_binds::of_service(held, deployment, (name, service)).is_empty()
        })
}
