//! `jaco plan --rehearse`: takes a copy of the deployment through the update, and back.
//!
//! The copy first runs the current revision on the newest backups. Without that step, a service
//! that cannot start in isolation would look like a failed migration.

use std::collections::BTreeMap;

use jaco_client::system::SystemIds;
use jaco_client::{Client, messages};
use jaco_core::id::{DeploymentName, REHEARSAL_PREFIX};
use jaco_core::ports::Ids;
use jaco_core::view::changes::AppliedRevision;
use jaco_core::view::rollout::StepRow;
use serde::Serialize;
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};

use super::follow::require_converged;
use super::preview::{await_data, named};
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

/// The findings of a rehearsal.
#[derive(Default, Serialize)]
pub(super) struct RehearsalReport {
    steps: Vec<StepRow>,
    /// The differences from production: the age of the data, and the services left out.
    notices: Vec<String>,
    update_passed: bool,
    /// `None` if the update failed.
    old_version_starts: Option<bool>,
    pub(super) failure: Option<String>,
}

/// The update to rehearse.
pub(super) struct RehearsedUpdate<'a> {
    pub(super) parent: &'a DeploymentName,
    pub(super) request: &'a messages::PlanRequest,
    pub(super) blobs: &'a BTreeMap<String, Vec<u8>>,
    /// Maximum time for each stage, in seconds.
    pub(super) timeout: u64,
}

impl RehearsedUpdate<'_> {
    pub(super) async fn run(&self, context: &Context) -> Result<RehearsalReport, Failure> {
        let client = client(&context.global)?;
        let name = self
            .parent
            .preview(&format!("{REHEARSAL_PREFIX}{:.6}", SystemIds.secret()));

        let report = tokio::select! {
            report = self.stages(context, &client, &name) => report,
            () = cancellation() => Err(Failure::NotConverged("interrupted".to_owned())),
        };

        if with_retries(|| client.delete(named(&name))).await.is_err() && report.is_ok() {
            context.printer.note(&format!(
                "notice: {name} remains until it expires in six hours"
            ));
        }
        report
    }

    async fn stages(
        &self,
        context: &Context,
        client: &Client,
        name: &DeploymentName,
    ) -> Result<RehearsalReport, Failure> {
        let request = |bundle: &[u8]| messages::RehearseRequest {
            name: name.to_string(),
            bundle: bundle.to_vec(),
            pull: self.request.pull,
        };

        let old = with_retries(|| client.rehearse(request(&[]))).await?;
        context
            .printer
            .note(&format!("Starting the current revision as {name}"));
        await_data(client, name, self.timeout).await?;
        if let Some(reason) = self.failure_of(context, &old).await? {
            return Err(Failure::NotConverged(format!(
                "nothing was rehearsed, because the current revision does not start on its backups \
                 without the outside world: {reason}"
            )));
        }

        context.printer.note("Updating the copy");
        let new = with_retries(|| async {
            client
                .send_contents(self.parent.as_str(), self.blobs)
                .await?;
            client.rehearse(request(&self.request.bundle)).await
        })
        .await?;
        let mut report = RehearsalReport {
            failure: self.failure_of(context, &new).await?,
            notices: old.notices,
            ..RehearsalReport::default()
        };
        for notice in &new.notices {
            if !report.notices.contains(notice) {
                report.notices.push(notice.clone());
            }
        }

        if new.changed {
            report.steps = with_retries(|| client.rollout(named(name))).await?.steps;
        }
        if report.failure.is_some() {
            return Ok(report);
        }

        if new.changed {
            report.failure = self.go_back(context, client, name, old.revision).await?;
        }

        report.update_passed = true;
        report.old_version_starts = Some(report.failure.is_none());
        Ok(report)
    }

    /// Starts the old version on the migrated data, and returns the reason if it fails.
    async fn go_back(
        &self,
        context: &Context,
        client: &Client,
        name: &DeploymentName,
        revision: u64,
    ) -> Result<Option<String>, Failure> {
        context
            .printer
            .note("Rolling the copy back, without its data");
        let rollback = messages::RollbackRequest {
            deployment: name.to_string(),
            to: Some(revision),
        };
        let old = with_retries(|| client.rollback(rollback.clone())).await?;
        if let Some(reason) = self.failure_of(context, &old).await? {
            return Ok(Some(reason));
        }

        // The services that the update did not change have not started on this data yet. In a
        // rehearsal, a restart also runs each `verify`.
        context.printer.note("Restarting the copy");
        let restart = messages::RestartRequest {
            deployment: name.to_string(),
            service: String::new(),
        };
        let restarted = with_retries(|| client.restart(restart.clone())).await?;
        self.failure_of(context, &restarted).await
    }

    async fn failure_of(
        &self,
        context: &Context,
        applied: &AppliedRevision,
    ) -> Result<Option<String>, Failure> {
        match require_converged(context, applied, self.timeout).await {
            Ok(_) => Ok(None),
            Err(Failure::NotConverged(reason)) => Ok(Some(reason)),
            Err(failure) => Err(failure),
        }
    }
}

/// Waits for Ctrl-C, the end of the terminal, or the signal with which a pipeline is cancelled.
async fn cancellation() {
    #[cfg(unix)]
    if let Ok(mut terminate) = signal(SignalKind::terminate())
        && let Ok(mut hangup) = signal(SignalKind::hangup())
    {
        return tokio::select! {
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        };
    }

    let _ = tokio::signal::ctrl_c().await;
}

impl RehearsalReport {
    pub(super) fn render(&self) -> String {
        let mut text = "Rehearsal:\n".to_owned();
        for notice in &self.notices {
            text += &format!("  {notice}\n");
        }
        for step in &self.steps {
            let outcome = if step.passed { "passed" } else { "failed" };
            text += &format!("  pre_start {} of {} {outcome}", step.number, step.service);
            if let Some(millis) = step.millis {
                text += &format!(" in {}.{} s", millis / 1_000, millis % 1_000 / 100);
            }
            text.push('\n');
        }
        if self.update_passed && self.steps.is_empty() {
            text += "  the update runs no pre_start\n";
        }

        text + match self.old_version_starts {
            Some(true) => "  the old version still starts on the result\n",
            Some(false) => {
                "  the old version fails on the result; only `rollback --data` undoes this\n"
            }
            None => "  the update failed\n",
        }
    }
}
