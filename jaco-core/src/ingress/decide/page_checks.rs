//! Begins and ends the check of front pages.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::Deployment;
use crate::cluster::page_check::{PageCheck, PageFailures};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, ServiceName};

/// Begins a check, if the deployment has routes.
pub(crate) fn begin(
    state: &mut ClusterState,
    name: &DeploymentName,
    rotated: BTreeSet<ServiceName>,
) {
    if let Some(deployment) = state.deployments.get_mut(name)
        && name.is_ordinary()
        && !deployment.spec().routes.is_empty()
    {
        Arc::make_mut(deployment).page_check = Some(PageCheck::new(state.index, rotated));
    }
}

/// Repeats an open check after an operation, which may be the fix. An update ends it, and is judged
/// like any other.
pub(crate) fn after_revision(deployment: &mut Deployment, index: u64) {
    let open = deployment.page_check.take();

    deployment.page_check = open
        .filter(|_| !deployment.revision().is_update())
        .map(|check| PageCheck::new(index, check.rotated));
}

/// Records a result, unless the check has ended or begun again since.
pub(crate) fn record(
    state: &mut ClusterState,
    name: &DeploymentName,
    basis: u64,
    failures: &PageFailures,
) -> Applied {
    let open = state.deployment(name)?.page_check.clone();

    if let Some(mut check) = open.filter(|check| check.basis == basis) {
        check.failures.clone_from(failures);
        Arc::make_mut(&mut state.deployments[name]).page_check =
            (!failures.is_empty()).then_some(check);
    }
    Ok(Outcome::Done)
}
