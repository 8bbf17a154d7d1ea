//! Decides when a client that waits for a revision has its outcome.

use std::time::Duration;

use super::overview::StatusReport;
use super::verdict::{ChangeState, ConditionKind, DeploymentCondition, Severity, Verdict};

/// The time for which a canary must serve without doubt, since its first requests may fail.
const CANARY_WATCHED_FOR: Duration = Duration::from_secs(5);

/// The end of a wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RevisionOutcome {
    Complete,
    /// A canary of the revision serves until an operator decides.
    AwaitsPromotion,
    /// The revision cannot complete, for this reason.
    Blocked(String),
    /// A rollback, a delete or another revision has taken its place, as this text describes.
    Superseded(String),
}

/// A client's wait for one revision.
#[derive(Clone, Debug)]
pub struct RevisionWait {
    revision: u64,
    watch: Option<SuccessWatch>,
}

/// A success that must last for some time.
#[derive(Clone, Debug)]
struct SuccessWatch {
    change: ChangeState,
    length: Duration,
    since: Duration,
}

impl RevisionWait {
    /// Begins to wait for a revision.
    pub fn new(revision: u64) -> Self {
        Self {
            revision,
            watch: None,
        }
    }

    /// Returns the time after which the last report would have an outcome, if it stays the same.
    pub fn remaining(&self, elapsed: Duration) -> Option<Duration> {
        let watch = self.watch.as_ref()?;

        (watch.since + watch.length).checked_sub(elapsed)
    }

    /// Returns the outcome that a report on the deployment shows, or `None` to keep waiting.
    /// `elapsed` is the time since the wait began.
    pub fn check(&mut self, report: &StatusReport, elapsed: Duration) -> Option<RevisionOutcome> {
        let earlier = self.watch.take();

        // This node may be cut off, or has yet to apply the revision.
        let verdict = report.verdicts.first().filter(|_| !report.stale)?;
        if verdict.revision < self.revision {
            return None;
        }
        if verdict.revision > self.revision && !verdict.includes.contains(&self.revision) {
            return Some(RevisionOutcome::Superseded(superseded_reason(verdict)));
        }

        let mut has_lasted = |length: Duration| {
            // The next report of the nodes may show that the route has recovered.
            if verdict.change == ChangeState::Complete
                && verdict.condition(ConditionKind::RouteFailing).is_some()
            {
                return false;
            }

            let since = earlier
                .as_ref()
                .filter(|watch| watch.change == verdict.change && watch.length == length)
                .map_or(elapsed, |watch| watch.since);
            self.watch = Some(SuccessWatch {
                change: verdict.change,
                length,
                since,
            });
            elapsed >= since + length
        };

        match verdict.change {
            ChangeState::InProgress | ChangeState::Stalled => None,
            ChangeState::Complete => {
                let failure = verdict
                    .condition(ConditionKind::CertificateMissing)
                    .or_else(|| verdict.condition(ConditionKind::PageFailing));
                if let Some(failure) = failure {
                    let advice = failure.advice.as_deref().unwrap_or_default();
                    let reason = format!("{}; {advice}", failure.sentence());
                    return Some(RevisionOutcome::Blocked(reason));
                }
                if let Some(taken) = verdict.condition(ConditionKind::PortPartlyTaken)
                    && taken.severity == Severity::Failure
                {
                    return Some(RevisionOutcome::Blocked(taken.sentence()));
                }
                let awaited = [ConditionKind::AwaitsCertificate, ConditionKind::AwaitsPages];
                if awaited
                    .into_iter()
                    .any(|kind| verdict.condition(kind).is_some())
                {
                    return None;
                }

                let length = Duration::from_millis(verdict.probation_millis);
                has_lasted(length).then_some(RevisionOutcome::Complete)
            }
            ChangeState::AwaitsPromotion => {
                has_lasted(CANARY_WATCHED_FOR).then_some(RevisionOutcome::AwaitsPromotion)
            }
            ChangeState::Blocked => {
                let obstacle = verdict.obstacle().or(verdict.conditions.first());
                let reason = obstacle.map(DeploymentCondition::sentence);
                Some(RevisionOutcome::Blocked(reason.unwrap_or_default()))
            }
            ChangeState::Deleting => Some(RevisionOutcome::Superseded(
                "the deployment was deleted".to_owned(),
            )),
        }
    }
}

fn superseded_reason(verdict: &Verdict) -> String {
    let failure = verdict
        .condition(ConditionKind::RolledBack)
        .or_else(|| verdict.condition(ConditionKind::RolloutPaused));

    failure.map_or_else(
        || "superseded by a newer revision".to_owned(),
        DeploymentCondition::sentence,
    )
}
