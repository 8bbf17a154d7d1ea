//! Commits the commands that create a revision.

use std::sync::Arc;

use crate::access::Caller;
use crate::cluster::Command;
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
