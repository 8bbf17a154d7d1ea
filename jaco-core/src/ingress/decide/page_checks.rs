//! Begins and ends the check of front pages.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Deployment, RevisionCause};
use crate::cluster::page_check::{PageCheck, PageFailures};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, ServiceName};
use crate::ingress::view::failing_routes::running_routes;
use crate::manifest::annotations::ReleaseEdit;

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
/// like any other. New values get a check if no migration can try them first.
pub(crate) fn after_revision(deployment: &mut Deployment, index: u64) {
    let revision = deployment.revision();
    let has_new_values = matches!(revision.cause, RevisionCause::NewFile { .. })
        || revision.edit() == Some(ReleaseEdit::Variables) && revision.is_update();
    let mut migrations = deployment.release().migrations.keys();
    let is_untried = has_new_values
        && !revision.spec.routes.is_empty()
        && migrations.any(|owner| deployment.is_overtaken(owner));

    let open = deployment
        .page_check
        .as_ref()
        .filter(|_| !revision.is_update());
    let rotated = open.map(|check| check.rotated.clone());
    deployment.page_check = rotated
        .or_else(|| is_untried.then(BTreeSet::new))
        .map(|rotated| PageCheck::new(index, rotated));
}

/// Records a result, unless the check has ended or begun again since.
pub(crate) fn record(
    state: &mut ClusterState,
    name: &DeploymentName,
    basis: u64,
    failures: &PageFailures,
) -> Applied {
    let deployment = state.deployment(name)?;
    let has_stopped_route = running_routes(deployment).count() < deployment.spec().routes.len();
    let open = deployment.page_check.clone();

    if let Some(mut check) = open.filter(|check| check.basis == basis) {
        check.failures.clone_from(failures);
        check.is_deferred = failures.is_empty();
        Arc::make_mut(&mut state.deployments[name]).page_check =
            (has_stopped_route || !failures.is_empty()).then_some(check);
    }
    Ok(Outcome::Done)
}
