//! `jaco plan --rehearse`: makes the calls of a rehearsal, and prints its findings.

use std::collections::BTreeMap;

use jaco_client::system::SystemIds;
use jaco_client::{Client, messages};
use jaco_core::deployments::rollouts::report::StepRow;
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::id::{DeploymentName, REHEARSAL_PREFIX};
use jaco_core::notice::Notice;
use jaco_core::ports::Ids;
use jaco_core::use_cases::rehearsal::{RehearsalCopy, RehearsalReport, rehearse};

use super::follow::require_converged;
use super::preview::{await_data, named};
use crate::connection::{client, with_retries};
use crate::signals::cancellation;
use crate::{Context, Failure};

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
        let name = new_name(self.parent);
        let copy = RemoteCopy {
            update: self,
            context,
            client: &client,
            name: &name,
        };
        removing_afterwards(context, &client, &name, rehearse(&copy)).await
    }
}

/// Returns an unused name for a temporary copy of a deployment.
pub(super) fn new_name(parent: &DeploymentName) -> DeploymentName {
    parent.preview(&format!("{REHEARSAL_PREFIX}{:.6}", SystemIds.secret()))
}

/// Awaits the work on a temporary copy, and removes the copy even if that fails or is interrupted.
pub(super) async fn removing_afterwards<T>(
    context: &Context,
    client: &Client,
    name: &DeploymentName,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = cancellation() => Err(Failure::NotConverged("interrupted".to_owned())),
    };

    if with_retries(|| client.delete(named(name))).await.is_err() && outcome.is_ok() {
        let name = name.to_string();
        context.printer.notice(&Notice::RehearsalRemains { name });
    }
    outcome
}

struct RemoteCopy<'a> {
    update: &'a RehearsedUpdate<'a>,
    context: &'a Context,
    client: &'a Client,
    name: &'a DeploymentName,
}

impl RemoteCopy<'_> {
    fn request(&self, bundle: &[u8]) -> messages::RehearseRequest {
        messages::RehearseRequest {
            name: self.name.to_string(),
            bundle: bundle.to_vec(),
            pull: self.update.request.pull,
        }
    }
}

impl RehearsalCopy for RemoteCopy<'_> {
    type Failure = Failure;

    async fn start(&self) -> Result<AppliedRevision, Failure> {
        let name = self.name;
        let applied = with_retries(|| self.client.rehearse(self.request(&[]))).await?;

        self.context
            .printer
            .note(&format!("Starting the current revision as {name}"));
        await_data(self.client, name, self.update.timeout).await?;
        Ok(applied)
    }

    async fn update(&self) -> Result<AppliedRevision, Failure> {
        self.context.printer.note("Updating the copy");

        with_retries(|| async {
            self.client
                .send_contents(self.update.parent.as_str(), self.update.blobs)
                .await?;
            self.client
                .rehearse(self.request(&self.update.request.bundle))
                .await
        })
        .await
    }

    async fn roll_back(&self, revision: u64) -> Result<AppliedRevision, Failure> {
        self.context
            .printer
            .note("Rolling the copy back, without its data");

        let request = messages::RollbackRequest {
            deployment: self.name.to_string(),
            to: Some(revision),
            ..messages::RollbackRequest::default()
        };
        with_retries(|| self.client.rollback(request.clone())).await
    }

    async fn restart(&self) -> Result<AppliedRevision, Failure> {
        self.context.printer.note("Restarting the copy");

        let request = messages::RestartRequest {
            deployment: self.name.to_string(),
            recreate: true,
            ..messages::RestartRequest::default()
        };
        with_retries(|| self.client.restart(request.clone())).await
    }

    async fn steps(&self) -> Result<Vec<StepRow>, Failure> {
        Ok(with_retries(|| self.client.rollout(named(self.name)))
            .await?
            .steps)
    }

    async fn failure_of(&self, applied: &AppliedRevision) -> Result<Option<String>, Failure> {
        match require_converged(self.context, applied, self.update.timeout).await {
            Ok(_) => Ok(None),
            Err(Failure::NotConverged(reason)) => Ok(Some(reason)),
            Err(failure) => Err(failure),
        }
    }

    fn inconclusive(reason: String) -> Failure {
        Failure::NotConverged(reason)
    }
}

pub(super) fn render(report: &RehearsalReport) -> String {
    let mut text = "Rehearsal:\n".to_owned();
    for notice in &report.notices {
        text += &format!("  {notice}\n");
    }
    for step in &report.steps {
        let outcome = if step.passed { "passed" } else { "failed" };
        text += &format!("  pre_start {} of {} {outcome}", step.number, step.service);
        if let Some(millis) = step.millis {
            text += &format!(" in {}.{} s", millis / 1_000, millis % 1_000 / 100);
        }
        text.push('\n');
    }
    if report.update_passed && report.steps.is_empty() {
        text += "  the update runs no pre_start\n";
    }

    text + match report.old_version_starts {
        Some(true) => "  the old version still starts on the result\n",
        Some(false) => {
            "  the old version fails on the result; only `rollback --data` undoes this\n"
        }
        None => "  the update failed\n",
    }
}
