//! Recovers the state of a change from a [`Status`], which has its details only as text.

use super::{AWAITS_TURN, PAUSED, ROLLED_BACK, UNTIL_PROMOTED};
use crate::cluster::rollout::RolloutStatus;
use crate::error::ErrorCode;
use crate::id::ServiceName;
use crate::view::status_rows::{DeploymentRow, DeploymentStatus, Status, StatusReport};
use crate::view::verdict::model::{
    ChangeState, ConditionKind, DataProtection, DeploymentCondition, Headline, ServingState,
    Verdict,
};
use crate::view::{failing_routes, source_problems};

/// The outcome of checking a deployment's status while waiting for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitOutcome {
    /// The deployment has converged.
    Steady,
    /// The deployment is still converging.
    Moving,
    /// The deployment cannot converge without a change, for this reason.
    Stuck(String),
}

/// Decides whether a client should keep waiting for a deployment. A status lacks running jobs and
/// doubts about canaries, so prefer [`RevisionWait`](crate::view::waiting::RevisionWait).
pub fn wait_outcome(status: &Status) -> WaitOutcome {
    let present = status.replicas.iter().filter(|row| row.counts());
    let applied = status.deployments.first().map(|row| row.applied_revision);
    // A failed job is about to fail the rollouts that wait for it, whose outcome is more useful.
    let is_overtaken = |service: &ServiceName| {
        let rollouts = status.deployments.iter().flat_map(|row| &row.rollouts);
        let moving = rollouts.filter(|(_, status)| **status == RolloutStatus::InProgress);
        let moving: Vec<&ServiceName> = moving.map(|(name, _)| name).collect();
        !moving.is_empty() && !moving.contains(&service)
    };

    let stuck = present
        .filter(|row| row.code != Some(ErrorCode::RestartExhausted) || !is_overtaken(&row.service))
        .find_map(|row| row.stuck_reason(applied.unwrap_or_default()));
    if let Some(reason) = stuck {
        return WaitOutcome::Stuck(reason);
    }
    match status.deployments.first() {
        Some(row) if row.status == DeploymentStatus::Active => WaitOutcome::Steady,
        Some(row) if row.status == DeploymentStatus::Pending => {
            WaitOutcome::Stuck(row.reasons().into_iter().next().unwrap_or_default())
        }
        Some(row) if row.status == DeploymentStatus::RollingBack || row.is_paused() => {
            WaitOutcome::Stuck(row.rollout_failure().unwrap_or_default())
        }
        Some(_) => WaitOutcome::Moving,
        None => WaitOutcome::Stuck("the deployment was deleted".to_owned()),
    }
}

impl StatusReport {
    /// Adds the verdicts that a daemon before version 0.3 does not send, as far as its rows show.
    #[doc(hidden)]
    #[must_use]
    pub fn completed(mut self) -> Self {
        if self.verdicts.is_empty() {
            let rows = self.status.deployments.iter();
            self.verdicts = rows.map(|row| recover_verdict(&self.status, row)).collect();
        }
        self
    }
}

fn recover_verdict(status: &Status, row: &DeploymentRow) -> Verdict {
    let replicas = status
        .replicas
        .iter()
        .filter(|replica| replica.deployment == row.name);
    let own = Status {
        deployments: vec![row.clone()],
        replicas: replicas.cloned().collect(),
        ..Status::default()
    };

    let mut reasons = row.reasons();
    let change = match wait_outcome(&own) {
        _ if row.status == DeploymentStatus::Deleting => ChangeState::Deleting,
        WaitOutcome::Steady => ChangeState::Complete,
        WaitOutcome::Stuck(reason) if row.status != DeploymentStatus::RollingBack => {
            reasons.retain(|other| *other != reason);
            reasons.insert(0, reason);
            ChangeState::Blocked
        }
        _ if row.awaits_promotion() => ChangeState::AwaitsPromotion,
        _ => ChangeState::InProgress,
    };

    let conditions = reasons.into_iter().map(|reason| {
        let kind = if reason.contains(ROLLED_BACK) {
            ConditionKind::RolledBack
        } else {
            ConditionKind::Unknown
        };
        DeploymentCondition::new(kind, "", reason)
    });
    Verdict {
        probation_millis: 0,
        deployment: row.name.clone(),
        revision: row.applied_revision,
        includes: Vec::new(),
        headline: Headline::of(
            ServingState::Unknown,
            change,
            row.status == DeploymentStatus::RollingBack,
        ),
        serving: ServingState::Unknown,
        change,
        data: DataProtection::Unknown,
        conditions: conditions.collect(),
    }
}

impl DeploymentRow {
    /// Returns the details as sentences. Current problems come before an earlier rollback.
    #[doc(hidden)]
    pub fn reasons(&self) -> Vec<String> {
        let mut details: Vec<_> = self.status_details.iter().collect();
        details.sort_by_key(|(subject, why)| {
            let is_route = subject.starts_with(failing_routes::LABEL_PREFIX);
            (
                *subject == source_problems::LABEL,
                why.starts_with(ROLLED_BACK),
                is_route,
                why.starts_with("waiting for"),
            )
        });

        details
            .into_iter()
            .map(|(subject, why)| format!("{subject}: {why}"))
            .collect()
    }

    /// Returns the reason why the latest rollout was reverted or paused, or else the first reason.
    #[doc(hidden)]
    pub fn rollout_failure(&self) -> Option<String> {
        self.rollback_or_pause()
            .or_else(|| self.reasons().into_iter().next())
    }

    /// Returns the reason why a rollout was rolled back or paused, if one was.
    pub fn rollback_or_pause(&self) -> Option<String> {
        self.status_details
            .iter()
            .find(|(_, why)| why.starts_with(ROLLED_BACK) || why.starts_with(PAUSED))
            .map(|(service, why)| format!("{service}: {why}"))
    }

    /// Returns true if a canary waits for an operator, and no other rollout can proceed.
    pub fn awaits_promotion(&self) -> bool {
        let is_held = |detail: &String| detail.ends_with(UNTIL_PROMOTED);
        let is_idle = |(service, status): (&ServiceName, &RolloutStatus)| {
            let detail = self.status_details.get(service.as_str());
            *status != RolloutStatus::InProgress
                || detail.is_some_and(|detail| is_held(detail) || detail.starts_with(AWAITS_TURN))
        };

        self.status_details.values().any(is_held) && self.rollouts.iter().all(is_idle)
    }

    /// Returns true if a rollout is paused until the next apply.
    fn is_paused(&self) -> bool {
        let mut rollouts = self.rollouts.values();
        rollouts.any(|status| *status == RolloutStatus::Paused)
    }
}
