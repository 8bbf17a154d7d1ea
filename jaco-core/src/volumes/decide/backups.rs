//! Applies changes to the backup schedule and records backup results.

use crate::cluster::backup::schedule::{BackupPlan, BackupSchedule, BackupStep, SavedBackup};
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::state::ClusterState;
use crate::id::{Identity, NodeName};
use crate::time::Timestamp;

/// Applies a backup step.
///
/// # Errors
///
/// `validation_failed` if the plan is invalid.
pub(crate) fn step(state: &mut ClusterState, by: &Identity, step: &BackupStep) -> Applied {
    match step {
        BackupStep::Set(plan) => set(state, by, plan)?,
        BackupStep::End => state.backup_schedule = None,
        BackupStep::Done { node, of, outcome } => record_result(state, node, *of, outcome),
    }
    Ok(Outcome::Done)
}

fn set(
    state: &mut ClusterState,
    by: &Identity,
    plan: &BackupPlan,
) -> Result<(), crate::error::Error> {
    plan.check()?;
    state.backup_schedule = Some(BackupSchedule {
        plan: plan.clone(),
        set_at: state.clock,
        by: by.clone(),
        members: Default::default(),
    });
    Ok(())
}

/// Records the result of a backup. Results for a schedule that has since been replaced are ignored.
fn record_result(
    state: &mut ClusterState,
    node: &NodeName,
    of: Timestamp,
    outcome: &Result<SavedBackup, String>,
) {
    let (now, nodes) = (state.clock, &state.nodes);
    let schedule = state.backup_schedule.as_mut();
    let Some(schedule) = schedule.filter(|it| it.set_at == of) else {
        return;
    };
    if let Ok(saved) = outcome {
        let newest = state.backed_up_at.max(Some(saved.at));
        state.backed_up_at = newest.min(Some(now));
    }
    if outcome.is_ok() && schedule.plan.destination.is_shared() {
        // One successful backup to a shared destination clears the failures of all members.
        schedule.members = Default::default();
    }
    let mut own = schedule.members.get(node).cloned().unwrap_or_default();
    own.record(outcome, now);
    schedule.members.insert(node.clone(), own);
    let members = std::mem::take(&mut schedule.members).into_iter();
    schedule.members = members
        .filter(|(name, _)| nodes.contains_key(name))
        .collect();
}
