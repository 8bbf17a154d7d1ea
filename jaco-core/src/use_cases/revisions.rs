//! Commits the commands that create a revision.

use std::sync::Arc;

use crate::access::Caller;
use crate::cluster::apply::earlier_revision;
use crate::cluster::kept_variables::{RollbackTarget, renew};
use crate::cluster::update_action::UpdateAction;
use crate::cluster::{ClusterState, Command, expected_revision};
use crate::error::Error;
use crate::id::DeploymentName;
use crate::notice::Notice;
use crate::ports::control_plane::{DeploymentCalls, StateCalls};
use crate::scheduler::placement::common_copy;
use crate::view;
use crate::view::changes::AppliedRevision;

/// Commits a command that creates a revision, and returns its changes.
pub(super) async fn commit_revision(
    control_plane: &(impl StateCalls + DeploymentCalls + ?Sized),
    caller: &Caller,
    deployment: &DeploymentName,
    command: Command,
) -> Result<AppliedRevision, Error> {
    let before = control_plane.state(false).await?;
    let old = before
        .deployments
        .get(deployment)
        .map(|found| Arc::clone(found.spec()));
    let outcome = control_plane.write(caller, command).await?;
    // The leader has applied the command, but this node may lag behind.
    let after = control_plane
        .state(true)
        .await
        .map_err(Error::after_change)?;
    let changes = view::changes(old.as_deref(), after.deployment(deployment)?.spec());

    let known = placement_notices(&before, deployment);
    let mut notices = placement_notices(&after, deployment);
    notices.retain(|notice| !known.contains(notice));
    AppliedRevision::new(outcome, changes, notices)
}

fn placement_notices(state: &ClusterState, name: &DeploymentName) -> Vec<Notice> {
    let revision = state.deployments.get(name).map(|found| found.revision());

    revision
        .map(|revision| common_copy::notices(state, &revision.bundle, &revision.spec))
        .unwrap_or_default()
}

/// Returns the command for a rollback from revision `from` to the release of revision `to`.
pub(super) fn release_rollback(
    state: &ClusterState,
    caller: &Caller,
    name: &DeploymentName,
    from: u64,
    to: u64,
) -> Result<Command, Error> {
    if state.supports_format_3() {
        let renewed = renewed_rollback(state, caller, name, from, RollbackTarget::Release(to))?;
        return Ok(
            renewed.unwrap_or_else(|| UpdateAction::RollBackRelease { from, to }.command(name))
        );
    }

    // In the middle of an upgrade, the revision returns with the sizes that it had.
    expected_revision::compare(name, state.deployment(name)?.current, from)?;
    Ok(Command::Rollback {
        deployment: name.clone(),
        to: Some(to),
    })
}

/// Returns the command for a rollback from revision `from`, if its target has outdated variables.
pub(super) fn renewed_rollback(
    state: &ClusterState,
    caller: &Caller,
    name: &DeploymentName,
    from: u64,
    target: RollbackTarget,
) -> Result<Option<Command>, Error> {
    let deployment = state.deployment(name)?;
    // `apply` reports a missing revision, unless this is the retry of a committed call.
    let Ok(earlier) = earlier_revision(deployment, target.revision()) else {
        return Ok(None);
    };
    let Some((mut files, _)) = renew(state, deployment, earlier, target.scope())? else {
        return Ok(None);
    };

    let bundle = Arc::make_mut(&mut files.bundle);
    bundle.expect_revision(from);
    bundle.set_rollback_target(target);
    Ok(Some(Command::Apply {
        bundle: files.bundle,
        spec: files.spec,
        privileged: caller.rights.allow_privileged,
    }))
}
