//! The conditions of rollouts that have failed. They last until the next revision.

use super::model::{ConditionKind, DeploymentCondition, Severity};
use crate::cluster::commit_log::{CommitLog, CommitStage};
use crate::cluster::deployment::{CauseKind, Deployment, RevisionCause};
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::volumes::undo;

/// Returns a condition for each paused rollout, and one for a rollback. The first has the incident.
pub(super) fn failures(state: &ClusterState, deployment: &Deployment) -> Vec<DeploymentCondition> {
    let name = &deployment.name;
    let mut conditions: Vec<DeploymentCondition> = Vec::new();

    let mut rollouts = Vec::from_iter(&deployment.rollouts);
    rollouts.sort_by_key(|(_, rollout)| rollout.started_at);

    for (service, rollout) in rollouts.into_iter().rev() {
        let Some(cause) = &rollout.cause else {
            continue;
        };
        let culprit = cause.culprit().unwrap_or_else(|| service.clone());
        let reason = &cause.message;

        let mut condition = match rollout.status {
            // Its cause is the summary of its responses.
            RolloutStatus::Completed => continue,
            RolloutStatus::InProgress if !rollout.is_rollback => continue,
            RolloutStatus::Paused => {
                let message = format!("rollout paused: {reason}");
                DeploymentCondition::of_service(ConditionKind::RolloutPaused, service, message)
            }
            _ => {
                // A rollback stores its cause in the rollout of every service that it changes.
                let message = format!("rolled back: {reason}");
                if conditions.iter().any(|known| known.message == message) {
                    continue;
                }
                DeploymentCondition::of_service(ConditionKind::RolledBack, &culprit, message)
            }
        };

        condition.is_aborted = cause.kind == Some(CauseKind::Aborted);
        if condition.kind == ConditionKind::RolledBack && is_accepted(state, deployment) {
            condition.severity = Severity::Note;
        } else if conditions.iter().all(|known| known.incident.is_none()) {
            let outcome = match condition.kind {
                ConditionKind::RolloutPaused => "is paused",
                _ => "was rolled back",
            };
            let topic = Topic {
                rollout: Some(rollout.started_at),
                ..Topic::of(ProblemKind::RolloutFailed, name.as_str())
            };
            let problem = format!("the rollout of {name} {outcome}: {culprit}: {reason}");
            condition.report_as(topic, problem, retry_advice(deployment));
        }
        conditions.push(condition);
    }
    conditions
}

/// Returns true if a person wants what the rollback has restored: they have aborted the rollout, or
/// reverted its commit.
fn is_accepted(state: &ClusterState, deployment: &Deployment) -> bool {
    let is_reverted = CommitLog::of(state, &deployment.name)
        .head()
        .is_some_and(|head| {
            matches!(&head.stage, CommitStage::Applied(applied)
            if applied.revision == deployment.current && applied.failure.is_none())
        });

    is_reverted || deployment.update().aborted_by.is_some()
}

/// Returns the next step after a failed rollout.
pub(super) fn retry_advice(deployment: &Deployment) -> String {
    if let Some(partial) = deployment.partial_restore() {
        return partial.advice(&deployment.name);
    }

    let previous = deployment.revisions.get(&(deployment.current - 1));
    let reverted = previous.filter(|revision| deployment.has_failed(revision.number));
    let mut advice = "fix the cause, then deploy again".to_owned();
    let Some(reverted) = reverted else {
        return advice;
    };

    if reverted.cause == RevisionCause::ImageUpdate {
        advice += " with --pull, since all images of that update are skipped";
    }

    let attempts = undo::latest_attempts(deployment);
    if let Some((newest, earlier)) = attempts.split_first()
        && deployment.release_of(newest.stored_in).release
            == deployment.release_of(reverted.number).release
        && undo::precedes_failure(deployment, newest)
    {
        // The old version has worked with the data of a release that an operator rolled back.
        let first = earlier
            .iter()
            .take_while(|point| undo::precedes_failure(deployment, point))
            .last()
            .unwrap_or(newest);
        advice += &format!(
            "; if the old version does not work with the data, `jaco rollback {} --data --to {}` \
             restores the snapshot of {}, from before the first failure",
            deployment.name, first.data.base, first.at
        );
    }
    advice
}
