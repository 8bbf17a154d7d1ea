//! Deploys a bundle and follows its rollout.

use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::Bundle;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::view::changes::AppliedRevision;
use jaco_core::view::status::{DeploymentRow, Status, WaitOutcome, wait_outcome};
use tokio::time::{sleep, timeout};

use crate::client::messages::{ApplyRequest, StatusRequest};
use crate::client::{CallError, Client};
use crate::retries::with_retries;

/// Size of the largest request that a daemon decodes. The files of a bundle are sent separately.
const MAX_REQUEST: usize = 4 << 20;
const RECONNECT_AFTER: Duration = Duration::from_millis(200);
/// Time without a new status after which the node must show that its state is current.
const CONFIRM_AFTER: Duration = Duration::from_secs(5);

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
            pull: false,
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

    /// Sends the `request` for a bundle through a call that enforces the bundle's conditions.
    #[doc(hidden)]
    pub async fn apply_for(
        &self,
        bundle: &Bundle,
        request: ApplyRequest,
    ) -> Result<AppliedRevision, CallError> {
        if bundle.needs_checked_apply() {
            self.apply_checked(request).await
        } else {
            self.apply(request).await
        }
    }

    /// Waits until a revision has converged, and passes each new status to `on_status`. It survives
    /// the loss of a node and has no timeout.
    ///
    /// # Errors
    ///
    /// Fails if the revision is stuck, replaced or deleted, or if no daemon is reachable.
    pub async fn follow_rollout(
        &self,
        applied: &AppliedRevision,
        mut on_status: impl FnMut(&Status),
    ) -> Result<Status, RolloutError> {
        let request = StatusRequest {
            deployment: applied.deployment.to_string(),
            ..StatusRequest::default()
        };

        let mut last = None;
        loop {
            let watch = || self.watch_status(request.clone());
            let mut statuses = pin!(with_retries(watch, self.on_retry).await?);

            while let Ok(Some(Ok(status))) = timeout(CONFIRM_AFTER, statuses.next()).await {
                let seen = status.deployments.first().map(|row| row.applied_revision);
                if seen < Some(applied.revision) {
                    // This node has not applied the new revision yet.
                    continue;
                }

                if last.as_ref() != Some(&status) {
                    on_status(last.insert(status.clone()));
                }
                if seen > Some(applied.revision) {
                    return Err(RolloutError::Superseded(superseded_reason(&status)));
                }
                match wait_outcome(&status) {
                    WaitOutcome::Steady => return Ok(status),
                    WaitOutcome::Stuck(reason) => return Err(RolloutError::Stuck(reason)),
                    WaitOutcome::Moving => {}
                }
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

/// Returns the reason why the awaited revision was superseded.
fn superseded_reason(status: &Status) -> String {
    let row = status.deployments.first();
    if let Some(reason) = row.and_then(DeploymentRow::rollback_or_pause) {
        return reason;
    }

    match row.and_then(DeploymentRow::rollout_failure) {
        Some(state) => format!("superseded by a newer revision: {state}"),
        None => "superseded by a newer revision".to_owned(),
    }
}
