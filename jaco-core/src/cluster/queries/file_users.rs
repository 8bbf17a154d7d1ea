//! Finds the deployments that a new version of a cluster secret or config changes.

use crate::cluster::files::used;
use crate::cluster::state::ClusterState;
use crate::id::DeploymentName;
use crate::manifest::spec::FileKind;

/// Returns the deployments that use a cluster secret or config.
pub(crate) fn users(state: &ClusterState, kind: FileKind, name: &str) -> Vec<DeploymentName> {
    state
        .deployments
        .values()
        .filter(|deployment| !deployment.deleting)
        .filter(|deployment| used(deployment.spec()).any(|file| file == (kind, name)))
        .map(|deployment| deployment.name.clone())
        .collect()
}
