//! Returns a deployment to an earlier revision or release at an operator's request.

use std::sync::Arc;

use super::reverts;
use crate::access::entry::EntryCaller;
use crate::cluster::command::Applied;
use crate::cluster::deployment::{Deployment, Revision, RevisionCause};
use crate::cluster::files::bind;
use crate::cluster::kept_variables::RenewedFiles;
use crate::cluster::resizing::{ResizedSpec, RollbackScope};
use crate::cluster::state::ClusterState;
use crate::deployments::decide::deleted;
use crate::deployments::decide::deploy::{
    audit_privileged, check, create_revision, live, may_use_files,
};
use crate::error::{Error, ErrorCode};
use crate::id::DeploymentName;

/// Returns the newest revision of the release that served before the current code.
pub(crate) fn previous_release(state: &ClusterState, name: &DeploymentName) -> Result<u64, Error> {
    let deployment = live(state, name)?;
    let record = deployment.release();

    let served = deployment.served_releases();
    let previous = [record.earlier_code, record.predecessor]
        .into_iter()
        .find_map(|release| served.get(&release?).copied());

    previous.ok_or_else(|| {
        let message = format!(
            "no kept release of \"{name}\" served before release {}; --to selects any revision of \
             `jaco history {name}`",
            record.release
        );
        no_previous_revision(deployment, message)
    })
}

fn no_previous_revision(deployment: &Deployment, message: String) -> Error {
    let kept: Vec<String> = deployment.revisions.keys().map(u64::to_string).collect();
    Error::new(ErrorCode::NoPreviousRevision, message).with("revisions", kept.join(", "))
}

pub(crate) fn to_revision(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    to: Option<u64>,
) -> Applied {
    let deployment = live(state, name)?;
    let Some(to) = to.or_else(|| deployment.previous()) else {
        let message = format!("deployment \"{name}\" has no previous revision");
        return Err(no_previous_revision(deployment, message));
    };

    run(state, caller, name, to, RollbackScope::Revision, None)
}

pub(super) fn run(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    to: u64,
    scope: RollbackScope,
    renewed: Option<&RenewedFiles>,
) -> Applied {
    let deployment = Arc::clone(live(state, name)?);
    let mut target = Arc::clone(earlier_revision(&deployment, to)?);
    if let Some(files) = renewed {
        files.put_into(Arc::make_mut(&mut target));
    }
    let resized = scope.resize(&deployment, &target);

    restore(state, caller, &target, resized, RevisionCause::Rollback(to))
}

pub(crate) fn earlier_revision(
    deployment: &Deployment,
    number: u64,
) -> Result<&Arc<Revision>, Error> {
    deployment
        .revisions
        .get(&number)
        .filter(|_| number != deployment.current)
        .ok_or_else(|| {
            let message = format!(
                "deployment \"{}\" has no earlier revision {number}",
                deployment.name
            );
            no_previous_revision(deployment, message)
        })
}

pub(crate) fn undelete(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
) -> Applied {
    let deployment = state.deleted(name)?;
    let mut target = Revision::clone(deployment.revision_to_undelete());
    let mut resized = RollbackScope::Release.resize(&deployment, &target);

    if let Err(database) =
        reverts::keep_databases(&deployment, &mut target.bundle, &mut resized.spec)
    {
        let message = format!(
            "{name} was deleted during an update of {database}, which cannot go back; \
             apply its files instead"
        );
        return Err(Error::invalid("deployment", message));
    }
    restore(
        state,
        caller,
        &target,
        resized,
        RevisionCause::Undelete(target.number),
    )
}

fn restore(
    state: &mut ClusterState,
    caller: &EntryCaller,
    target: &Revision,
    resized: ResizedSpec,
    cause: RevisionCause,
) -> Applied {
    // The cluster may have changed since that revision: hosts removed, ports and domains taken.
    check(state, &resized.spec, caller)?;
    may_use_files(state, caller, &resized.spec)?;

    let spec = bind(&state.files, &resized.spec)?;
    // The caller has not written the manifests, so they must not gain its rights.
    let granted = caller.granted().and(target.granted);
    audit_privileged(state, &caller.identity, &spec);

    deleted::revive(state, &spec.name);
    create_revision(
        state,
        caller,
        cause,
        &target.bundle,
        &spec,
        granted,
        Some(resized.sizes),
    )
}
