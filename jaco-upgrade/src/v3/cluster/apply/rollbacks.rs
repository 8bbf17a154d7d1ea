use std::sync::Arc;

use super::deploy::{
    audit_privileged, check, create_revision, inherited_grant, live, may_use_files,
};
use super::{deleted, reverts};
use crate::v3::access::entry::EntryCaller;
use crate::v3::cluster::command::Applied;
use crate::v3::cluster::deployment::{Deployment, Revision, RevisionCause};
use crate::v3::cluster::files::bind;
use crate::v3::cluster::kept_variables::RenewedFiles;
use crate::v3::cluster::resizing::{ResizedSpec, RollbackScope};
use crate::v3::cluster::state::ClusterState;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::DeploymentName;

fn no_previous_revision(deployment: &Deployment, message: String) -> Error {
    let kept: Vec<String> = deployment.revisions.keys().map(u64::to_string).collect();
    Error::new(ErrorCode::NoPreviousRevision, message).with("revisions", kept.join(", "))
}

pub(super) fn to_revision(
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
    let resized = scope.resize(state, &deployment, &target);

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

pub(super) fn undelete(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
) -> Applied {
    let deployment = state.deleted(name)?;
    let mut target = Revision::clone(deployment.revision_to_undelete());
    let mut resized = RollbackScope::Release.resize(state, &deployment, &target);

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
    cause: RevisionCause<'_>,
) -> Applied {
    // The cluster may have changed since that revision: hosts removed, ports and domains taken.
    check(state, &resized.spec, caller)?;
    may_use_files(state, caller, &resized.spec)?;

    let spec = bind(&state.files, &resized.spec)?;
    let granted = inherited_grant(state, caller, target.granted);
    if caller.is_named {
        audit_privileged(state, &caller.identity, &spec);
    }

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
