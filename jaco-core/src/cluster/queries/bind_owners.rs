//! Finds the owners that containers have set in the copies of relative binds.

use std::collections::BTreeMap;

use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::cluster::written_binds::volume_name;
use crate::id::DeploymentName;
use crate::manifest::bind_facts::FileOwners;

/// Returns the recorded owners of one bind.
pub(crate) fn of(state: &ClusterState, deployment: &DeploymentName, bind: &str) -> FileOwners {
    state
        .bind_owners
        .get(deployment)
        .and_then(|record| record.binds.get(bind).cloned())
        .unwrap_or_default()
}

/// Returns the recorded owners of the binds of the current revision, by the path of each bind.
pub(crate) fn by_path(
    state: &ClusterState,
    deployment: &Deployment,
) -> BTreeMap<String, FileOwners> {
    let name = &deployment.name;
    let mut record = state.bind_owners.get(name).cloned().unwrap_or_default();
    let paths = deployment.revision().bundle.binds.keys();

    paths
        .filter_map(|path| Some((path.clone(), record.binds.remove(&volume_name(name, path))?)))
        .collect()
}
