//! Detects stateful services, whose replicas wait for their node and cannot run twice.

use super::state::ClusterState;
use super::volumes::unnamed;
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::spec::ServiceSpec;

/// Returns true if the service's replicas keep data on their nodes, according to its manifests or
/// its image.
pub fn keeps_data(
    state: &ClusterState,
    deployment: &DeploymentName,
    name: &ServiceName,
    service: &ServiceSpec,
) -> bool {
    let held = state.volumes.get(deployment);
    service.is_stateful()
        || held.is_some_and(|volumes| unnamed(volumes, name, service).next().is_some())
}
