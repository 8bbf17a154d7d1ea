//! The volumes that JACO creates for a service.

use super::spec::{DeploymentSpec, ServiceSpec};

/// Returns the Docker names of the managed volumes that a service mounts.
pub fn of_service<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a str> {
    let mounted = (service.volume_keys()).filter_map(|key| spec.volumes.get(key));
    let managed = mounted.filter(|volume| !volume.external);
    managed.map(|volume| volume.engine_name.as_str())
}
