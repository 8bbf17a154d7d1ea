//! Deploys a bundle and follows its rollout.

use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use jaco_core::error::Error;
use jaco_core::manifest::Bundle;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::view::changes::AppliedRevision;
use jaco_core::view::status::{DeploymentRow, Status, WaitOutcome, wait_outcome};

use crate::client::messages::{ApplyRequest, StatusRequest};
use crate::client::{CallError, Client};
use crate::retries::with_retries;

const RECONNECT_AFTER: Duration = Duration::from_millis(200);

/// The reason why a rollout ended before its revision converged.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RolloutError {
    /// A rollback or another apply replaced the revision.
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
        let request = |dry_run| ApplyRequest {
            bundle: json.clone(),
            dry_run,
            pull: false,
        };

        // The dry run rejects a bad bundle before any file is uploaded.
        let client = self.with_new_write_ids();
        let planned = with_retries(|| client.apply(request(true)), self.on_retry).await?;

        // A retry may go to a node that does not have the blobs.
        let commit = || async {
            let deployment = planned.deployment.as_str();
            client.send_contents(deployment, &blobs).await?;
            client.apply(request(false)).await
        };
        with_retries(commit, self.on_retry).await
    }

    /// Waits until a revision has converged, and passes each status to `on_status`. It survives
    /// the loss of a node and has no timeout.
    ///
    /// # Errors
    ///
    /// Fails if the revision is stuck or replaced, or if no daemon is reachable.
    pub async fn follow_rollout(
        &self,
        applied: &AppliedRevision,
        mut on_status: impl FnMut(&Status),
    ) -> Result<Status, RolloutError> {
        let request = StatusRequest {
            deployment: applied.deployment.to_string(),
            ..StatusRequest::default()
        };

        loop {
            let watch = || self.watch_status(request.clone());
            let mut statuses = pin!(with_retries(watch, self.on_retry).await?);

            while let Some(Ok(status)) = statuses.next().await {
                let seen = status.deployments.first().map(|row| row.applied_revision);
                if seen < Some(applied.revision) {
                    // This node has not applied the new revision yet.
                    continue;
                }

                on_status(&status);
                if seen > Some(applied.revision) {
                    return Err(RolloutError::Superseded(superseded_reason(&status)));
                }
                match wait_outcome(&status) {
                    WaitOutcome::Steady => return Ok(status),
                    WaitOutcome::Stuck(reason) => return Err(RolloutError::Stuck(reason)),
                    WaitOutcome::Moving => {}
                }
            }

            // The daemon stopped or the stream was interrupted.
            tokio::time::sleep(RECONNECT_AFTER).await;
        }
    }
}

/// Returns the reason why the awaited revision was superseded.
fn superseded_reason(status: &Status) -> String {
    let reason = status
        .deployments
        .first()
        .and_then(DeploymentRow::rollout_failure);

    reason.unwrap_or_else(|| "superseded by a newer revision".to_owned())
}
