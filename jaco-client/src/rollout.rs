//! Deploys a bundle and follows its rollout.

use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::Bundle;
use jaco_core::manifest::bounds::MAX_REQUEST;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::status::overview::{Status, StatusReport};
use jaco_core::status::waiting::{RevisionOutcome, RevisionWait};
use tokio::time::{Instant, sleep, timeout};

use crate::client::messages::{ApplyRequest, StatusRequest};
use crate::client::{CallError, Client};
use crate::retries::with_retries;

const RECONNECT_AFTER: Duration = Duration::from_millis(200);
/// Time without a new status after which the node must show that its state is current.
const CONFIRM_AFTER: Duration = Duration::from_secs(5);

/// Maximum time to wait for the only daemon while it restarts.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why a rollout ended before its revision converged.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RolloutError {
    /// A rollback or another apply replaced the revision, or the deployment was deleted.
    #[error("{0}")]
    Superseded(String),
    /// The revision cannot converge without a change.
    #[error("{0}")]
    Stuck(String),
    /// The status could not be read. The rollout may still succeed.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl Client {
    /// Uploads the files of a bundle and commits it as a revision, with retries.
    ///
    /// # Errors
    ///
    /// Fails if no daemon is reachable or the cluster rejects the bundle.
    pub async fn deploy(&self, mut bundle: Bundle) -> Result<AppliedRevision, CallError> {
        let blobs = take_bytes(&mut bundle.contents);
        let json = serde_json::to_vec(&bundle).map_err(Error::internal)?;
        if json.len() >= MAX_REQUEST {
            let size = json.len();
            let message = format!("a bundle must be smaller than {MAX_REQUEST} bytes, got {size}");
            return Err(Error::new(ErrorCode::ValidationFailed, message).into());
        }

        let request = |dry_run| ApplyRequest {
            bundle: json.clone(),
            dry_run,
            ..ApplyRequest::default()
        };

        // The dry run rejects a bad bundle before any file is uploaded.
        let planned =
            with_retries(|| self.apply_for(&bundle, request(true)), self.on_retry).await?;

        // A retry may go to a node that does not have the blobs.
        let commit = || async {
            let deployment = planned.deployment.as_str();
            self.send_contents(deployment, &blobs).await?;
            self.apply_for(&bundle, request(false)).await
        };
        with_retries(commit, self.on_retry).await
    }

    /// Sends the `request` for a bundle with the losses that it accepts.
    #[doc(hidden)]
    pub async fn apply_for(
        &self,
        bundle: &Bundle,
        mut request: ApplyRequest,
    ) -> Result<AppliedRevision, CallError> {
        request.accept_loss = Vec::from_iter(bundle.accepted.subjects.iter().cloned());
        request.start_empty = bundle.accepted.data;

        self.apply(request).await
    }

    /// Returns the tables of a [`report`](Self::report), without its verdicts.
    ///
    /// # Errors
    ///
    /// Fails if no daemon is reachable, or the deployment does not exist.
    pub async fn status(&self, request: StatusRequest) -> Result<Status, CallError> {
        Ok(self.report(request).await?.status)
    }

    /// Waits until a revision is complete, or its canary waits for an operator, and passes each new
    /// report to `on_report`. It survives the loss of a node and has no timeout.
    ///
    /// # Errors
    ///
    /// Fails if the revision is blocked, replaced or deleted, or if no daemon is reachable.
    pub async fn await_verdict(
        &self,
        applied: &AppliedRevision,
        on_report: impl FnMut(&StatusReport),
    ) -> Result<StatusReport, RolloutError> {
        let goals = [RevisionOutcome::Complete, RevisionOutcome::AwaitsPromotion];

        self.follow(applied, &goals, on_report).await
    }

    /// Waits like [`Self::await_verdict`], but also beyond the promotion of a canary.
    ///
    /// # Errors
    ///
    /// Fails if the revision is blocked, replaced or deleted, or if no daemon is reachable.
    pub async fn follow_rollout(
        &self,
        applied: &AppliedRevision,
        mut on_status: impl FnMut(&Status),
    ) -> Result<Status, RolloutError> {
        let on_report = move |report: &StatusReport| on_status(&report.status);

        Ok(self
            .follow(applied, &[RevisionOutcome::Complete], on_report)
            .await?
            .status)
    }

    async fn follow(
        &self,
        applied: &AppliedRevision,
        goals: &[RevisionOutcome],
        mut on_report: impl FnMut(&StatusReport),
    ) -> Result<StatusReport, RolloutError> {
        let request = StatusRequest {
            deployment: applied.deployment.to_string(),
            ..StatusRequest::default()
        };
        let began_at = Instant::now();
        let mut wait = RevisionWait::new(applied.revision);

        let mut last = None;
        let mut heard_at = began_at;
        loop {
            let watch = || self.watch_reports(request.clone());
            let mut reports = pin!(match with_retries(watch, self.on_retry).await {
                Err(CallError::Unreachable { .. })
                    if last.is_some() && heard_at.elapsed() < RESTART_TIMEOUT =>
                {
                    sleep(RECONNECT_AFTER).await;
                    continue;
                }
                reports => reports?,
            });

            let mut limit = CONFIRM_AFTER;
            while let Ok(Some(Ok(report))) = timeout(limit, reports.next()).await {
                heard_at = Instant::now();
                let seen = report.verdicts.first().map(|verdict| verdict.revision);
                if seen >= Some(applied.revision) && last.as_ref() != Some(&report) {
                    on_report(last.insert(report.clone()));
                }

                match wait.check(&report, began_at.elapsed()) {
                    Some(RevisionOutcome::Blocked(reason)) => {
                        return Err(RolloutError::Stuck(reason));
                    }
                    Some(RevisionOutcome::Superseded(reason)) => {
                        return Err(RolloutError::Superseded(reason));
                    }
                    Some(outcome) if goals.contains(&outcome) => return Ok(report),
                    _ => {}
                }
                limit = wait
                    .remaining(began_at.elapsed())
                    .map_or(CONFIRM_AFTER, |remaining| remaining.min(CONFIRM_AFTER));
            }

            // A node without a leader sends no status. A node without the deployment ends the
            // stream. In both cases, only a consistent read shows what happened.
            self.confirm_revision(applied).await?;
            sleep(RECONNECT_AFTER).await;
        }
    }

    /// Checks with a consistent read that a revision was not deleted. If the node cannot serve
    /// that read, later calls go to the next one.
    async fn confirm_revision(&self, applied: &AppliedRevision) -> Result<(), RolloutError> {
        let request = StatusRequest {
            deployment: applied.deployment.to_string(),
            consistent: true,
            ..StatusRequest::default()
        };

        let latest = match self.status(request).await {
            Ok(status) => status.deployments.first().map(|row| row.applied_revision),
            Err(CallError::Refused(error)) if error.code == ErrorCode::DeploymentNotFound => None,
            Err(_) => return Ok(()),
        };

        if latest < Some(applied.revision) {
            return Err(RolloutError::Superseded(
                "the deployment was deleted".to_owned(),
            ));
        }
        Ok(())
    }
}
