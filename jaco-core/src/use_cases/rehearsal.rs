//! Takes a copy of a deployment through an update, and back.
//!
//! The copy first runs the current revision on the newest backups. Without that step, a service
//! that cannot start in isolation would look like a failed migration.

use serde::Serialize;

use crate::deployments::rollouts::report::StepRow;
use crate::deployments::view::changes::AppliedRevision;
use crate::notice::Notice;

/// The calls that a rehearsal makes on its copy.
pub trait RehearsalCopy {
    /// The reason why a rehearsal has no result.
    type Failure;

    /// Creates the copy at the current revision, and waits for its data.
    fn start(&self) -> impl Future<Output = Result<AppliedRevision, Self::Failure>>;

    /// Applies the update to the copy.
    fn update(&self) -> impl Future<Output = Result<AppliedRevision, Self::Failure>>;

    /// Rolls the copy back, without its data.
    fn roll_back(
        &self,
        revision: u64,
    ) -> impl Future<Output = Result<AppliedRevision, Self::Failure>>;

    /// Restarts all services of the copy.
    fn restart(&self) -> impl Future<Output = Result<AppliedRevision, Self::Failure>>;

    /// Returns the steps of `pre_start` that the update has run.
    fn steps(&self) -> impl Future<Output = Result<Vec<StepRow>, Self::Failure>>;

    /// Waits for a revision, and returns the reason if it does not complete.
    fn failure_of(
        &self,
        applied: &AppliedRevision,
    ) -> impl Future<Output = Result<Option<String>, Self::Failure>>;

    /// Returns the failure for a copy that shows nothing about the update.
    fn inconclusive(reason: String) -> Self::Failure;
}

/// The findings of a rehearsal.
#[derive(Debug, Default, Serialize)]
pub struct RehearsalReport {
    pub steps: Vec<StepRow>,
    /// The differences from production: the age of the data, and the services left out.
    pub notices: Vec<Notice>,
    pub update_passed: bool,
    /// `None` if the update failed.
    pub old_version_starts: Option<bool>,
    pub failure: Option<String>,
}

/// Rehearses an update. The caller deletes the copy afterwards.
///
/// # Errors
///
/// Fails if a call fails, or if the current revision does not start in the copy.
pub async fn rehearse<C: RehearsalCopy>(copy: &C) -> Result<RehearsalReport, C::Failure> {
    let old = copy.start().await?;
    if let Some(reason) = copy.failure_of(&old).await? {
        return Err(C::inconclusive(format!(
            "nothing was rehearsed, because the current revision does not start on its backups \
             without the outside world: {reason}"
        )));
    }

    let new = copy.update().await?;
    let mut report = RehearsalReport {
        failure: copy.failure_of(&new).await?,
        notices: old.notices,
        ..RehearsalReport::default()
    };
    for notice in new.notices {
        if !report.notices.contains(&notice) {
            report.notices.push(notice);
        }
    }

    if new.changed {
        report.steps = copy.steps().await?;
    }
    if report.failure.is_some() {
        return Ok(report);
    }

    if new.changed {
        report.failure = go_back(copy, old.revision).await?;
    }
    report.update_passed = true;
    report.old_version_starts = Some(report.failure.is_none());
    Ok(report)
}

/// Starts the old version on the migrated data, and returns the reason if it fails.
async fn go_back<C: RehearsalCopy>(copy: &C, revision: u64) -> Result<Option<String>, C::Failure> {
    let old = copy.roll_back(revision).await?;
    if let Some(reason) = copy.failure_of(&old).await? {
        return Ok(Some(reason));
    }

    // The services that the update did not change have not started on this data yet. In a
    // rehearsal, a restart also runs each `verify`.
    let restarted = copy.restart().await?;
    copy.failure_of(&restarted).await
}
