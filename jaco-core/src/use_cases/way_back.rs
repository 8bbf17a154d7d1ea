//! Plans and commits the orders to go back, and opens a backup next to production.

use super::revisions::commit_revision;
use crate::access::{Caller, Role};
use crate::cluster::way_back::{RollbackOrder, RollbackTarget};
use crate::cluster::{ClusterState, Command};
use crate::deployments::previews;
use crate::deployments::rollouts::report::unstoppable_steps;
use crate::deployments::view::changes::AppliedRevision;
use crate::deployments::way_back::plan::{RollbackPlan, describe};
use crate::error::Error;
use crate::id::{DeploymentName, ServiceName};
use crate::log::decide::decide_trusted;
use crate::ports::ControlPlane;
use crate::ports::control_plane::{DeploymentCalls, StateCalls};
use crate::volumes::snapshots::SnapshotChoice;

/// Describes an order, and checks that it would be accepted from an administrator.
///
/// # Errors
///
/// Those of [`roll_back`].
pub fn plan(state: &ClusterState, order: &RollbackOrder) -> Result<RollbackPlan, Error> {
    let plan = describe(state, order)?;

    decide_trusted(
        &mut state.clone(),
        state.clock,
        Command::go_back(order.clone()),
    )?;
    Ok(plan)
}

/// Returns to an earlier revision or release, or brings a deleted deployment back.
///
/// # Errors
///
/// `no_previous_revision`, `loss_not_accepted`, or `validation_failed` if a condition of the order
/// does not hold or the release cannot keep the current protection.
pub async fn roll_back(
    plane: &(impl StateCalls + DeploymentCalls + ?Sized),
    caller: &Caller,
    order: &RollbackOrder,
) -> Result<AppliedRevision, Error> {
    let name = &order.deployment;
    let before = plane.state(true).await?;
    caller.require(&before, order.role(), Some(name))?;

    let command = Command::go_back(order.clone());
    let mut applied = commit_revision(plane, caller, name, command).await?;

    // The other orders have a call that shows their plan.
    if order.target == RollbackTarget::Deleted {
        applied.notices = describe(&before, order)
            .map(|plan| plan.notices)
            .unwrap_or_default();
    } else if order.replaces_live_data()
        && let Some(running) = before.deployments.get(name)
    {
        applied.notices = unstoppable_steps(&before, running);
    }
    Ok(applied)
}

/// Starts `copy`, a rehearsal that runs one service of its parent on a backup. The caller deletes
/// it afterwards.
///
/// # Errors
///
/// `service_not_found`, or `validation_failed` if there is no such backup.
pub async fn open_backup(
    plane: &dyn ControlPlane,
    caller: &Caller,
    copy: &DeploymentName,
    service: &ServiceName,
    choice: &SnapshotChoice,
) -> Result<AppliedRevision, Error> {
    let parent = copy.parent().unwrap_or_else(|| copy.clone());
    caller.require(&*plane.state(false).await?, Role::Deploy, Some(&parent))?;

    let history = plane.restorable_history(&parent, choice).await?;
    let state = plane.state(true).await?;
    let backup = previews::OpenedBackup {
        parent: state.deployment(&parent)?,
        service,
        history: &history,
        choice,
    };

    let (command, notices) = backup.prepare(&state, &caller.rights, copy)?;
    AppliedRevision::new(plane.write(caller, command).await?, Vec::new(), notices)
}
