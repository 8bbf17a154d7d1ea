//! Commits the commands that create a revision.

use std::sync::Arc;

use crate::access::Caller;
use crate::cluster::command::ApplyOrigin;
use crate::cluster::kept_variables::{RollbackTarget, renew};
use crate::cluster::update_action::UpdateAction;
use crate::cluster::{ClusterState, Command};
use crate::deployments::rollouts::rollbacks::earlier_revision;
use crate::deployments::view::changes::{AppliedRevision, changes};
use crate::error::Error;
use crate::id::DeploymentName;

use crate::ports::control_plane::{DeploymentCalls, StateCalls};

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
    let changes = changes(old.as_deref(), after.deployment(deployment)?.spec());

    AppliedRevision::new(outcome, changes, Vec::new())
}

/// Returns the command for a rollback from revision `from` to the release of revision `to`.
pub(super) fn release_rollback(
    state: &ClusterState,
    name: &DeploymentName,
    from: u64,
    to: u64,
) -> Result<Command, Error> {
    let renewed = renewed_rollback(state, name, from, RollbackTarget::Release(to))?;
    Ok(renewed.unwrap_or_else(|| {
        Command::SteerUpdate(name.clone(), UpdateAction::RollBackRelease { from, to })
    }))
}

/// Returns the command for a rollback from revision `from`, if its target has outdated variables.
pub(super) fn renewed_rollback(
    state: &ClusterState,
    name: &DeploymentName,
    from: u64,
    target: RollbackTarget,
) -> Result<Option<Command>, Error> {
    let deployment = state.deployment(name)?;
    // The leader reports a missing revision, unless this is the retry of a committed call.
    let Ok(earlier) = earlier_revision(deployment, target.revision()) else {
        return Ok(None);
    };
    let Some((mut files, _)) = renew(deployment, earlier, target.scope())? else {
        return Ok(None);
    };

    Arc::make_mut(&mut files.bundle).facts.expected_revision = Some(from);
    Ok(Some(Command::Apply {
        bundle: files.bundle,
        spec: files.spec,
        origin: ApplyOrigin::Rollback(target),
    }))
}
