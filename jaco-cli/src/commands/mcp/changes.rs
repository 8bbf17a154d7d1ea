//! The tools that lead from the project's files to a revision.
//!
//! `apply` never reads a file. It commits the bundle that `plan` has resolved, and only on top of
//! the revision that the plan was compared with.

use std::path::Path;
use std::time::Duration;

use jaco_client::{Client, RolloutError, messages, project};
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::error::Error;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::manifest::output::ValidateOutput;
use jaco_core::manifest::{Builds, Bundle, KeyClass};
use jaco_core::notice::Notice;
use jaco_core::status::overview::StatusReport;
use jaco_core::status::verdict::DeploymentCondition;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::session::{McpSession, ToolArguments, ToolResult, WriteAccess, invalid};
use crate::args::{ComposeFiles, InputArgs};
use crate::commands::build::{self, ImageReuse};
use crate::commands::inputs::{BundlePurpose, LoadedProject};
use crate::commands::waiting::is_complete;
use crate::connection::{client, with_retries};
use crate::printer::sorted;
use crate::{Failure, git};

/// A client that can edit the files could otherwise read any other file, or the token in this
/// process's environment, from an error message.
const IS_STRICT: bool = true;

/// The time for which a change waits for its rollout.
const ROLLOUT_WAIT: Duration = Duration::from_secs(40);

/// Check the project's jaco.yaml and compose files, without a cluster. Returns every mistake with
/// its position, and the keys that JACO ignores.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ValidateTool {}

impl ToolArguments for ValidateTool {
    async fn call(self, session: &McpSession) -> ToolResult {
        let environment = session.context.environment.as_deref();
        let mut manifests = project::read_or_default(None, &[], environment, IS_STRICT)?;
        manifests.inputs_mut().is_offline = true;
        manifests.inputs_mut().commit = git::commit_id(&manifests.directory()).await?;

        let mut output = ValidateOutput::from(manifests.resolve(&[], IS_STRICT, Builds::Assumed));
        output.keys.retain(|key| key.class != KeyClass::Honoured);
        sorted(&output)
    }
}

/// Show what applying the project's files would change, and where replicas would run. Changes
/// nothing, and builds no image.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PlanTool {}

impl ToolArguments for PlanTool {
    async fn call(self, session: &McpSession) -> ToolResult {
        if let Some(writes) = &session.writes {
            writes.discard_plan();
        }
        let (bundle, notices) = resolve(session).await?;

        let mut without_blobs = bundle.clone();
        take_bytes(&mut without_blobs.contents);
        let request = messages::PlanRequest {
            bundle: serde_json::to_vec(&without_blobs).map_err(Error::internal)?,
            ..messages::PlanRequest::default()
        };
        let client = client(&session.context.global)?;
        let mut plan = with_retries(|| client.plan(request.clone())).await?;
        plan.notices.extend(notices);

        let mut document = sorted(&plan)?;
        if let Some(writes) = &session.writes {
            match writes.keep(bundle, plan.current_revision) {
                Ok(id) => document["plan"] = id.into(),
                Err(reason) => document["cannot_apply"] = reason.document()["message"].take(),
            }
        }
        Ok(document)
    }
}

/// Returns the project's bundle, and the notices about it.
async fn resolve(session: &McpSession) -> Result<(Bundle, Vec<Notice>), Failure> {
    let (purpose, reuse) = match session.writes {
        Some(_) => (BundlePurpose::Apply, ImageReuse::Apply { pull: false }),
        None => (
            BundlePurpose::PlanWithoutSecrets,
            ImageReuse::Plan { pull: false },
        ),
    };

    let context = &session.context;
    let jaco = Path::new(project::JACO);
    let environment = context.environment.as_deref();
    let manifests = project::read_environment(jaco, &[], environment, IS_STRICT)?;

    // An error could quote the variables of whichever deployment the files name.
    let required = manifests.required_inputs().map_err(Failure::Manifests)?;
    if let Some((writes, deployment)) = session.writes.as_ref().zip(required.variables_of) {
        writes.require_own(&deployment)?;
    }

    let files = ComposeFiles::default();
    let mut project =
        LoadedProject::load(context, manifests, &files, &InputArgs::default(), purpose).await?;
    let images = build::current_images(context, &project.manifests, &[], reuse).await?;
    if !images.is_empty() {
        // Those images have the code of an earlier commit.
        project.commit = None;
    }

    let (bundle, mut notices) = project.resolve(IS_STRICT, &images)?;
    notices.extend(images.keys().map(|service| Notice::NotBuiltHere {
        service: service.to_string(),
    }));
    Ok((bundle, notices))
}

/// Deploy the files as they were at the latest `plan`, and wait up to 40 s for the rollout. Fails
/// if the deployment has changed since. Show the plan to the user first.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ApplyTool {
    /// The field `plan` of that tool's result. It works once.
    plan: String,
}

impl ToolArguments for ApplyTool {
    async fn call(self, session: &McpSession) -> ToolResult {
        let bundle = WriteAccess::of(session)?.take_plan(&self.plan)?;

        let client = client(&session.context.global)?;
        let applied = client.deploy(bundle).await?;
        await_rollout(&client, applied).await
    }
}

/// Return the project's deployment to an earlier revision, and wait up to 40 s for the rollout.
/// Data in volumes is not changed.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RollbackTool {
    /// The name of the project's deployment.
    deployment: String,
    /// A revision from `history`.
    to: u64,
}

impl ToolArguments for RollbackTool {
    async fn call(self, session: &McpSession) -> ToolResult {
        WriteAccess::of(session)?.require_own(&self.deployment)?;
        let client = client(&session.context.global)?;
        let query = messages::NameRequest {
            name: self.deployment.clone(),
            consistent: true,
        };

        let history = with_retries(|| client.history(query.clone())).await?;
        if history.with_host_access.contains(&self.to) {
            return Err(invalid(
                "a service of that revision has access to its host; use `jaco rollback`",
            ));
        }

        let request = messages::RollbackRequest {
            deployment: self.deployment,
            to: Some(self.to),
            ..messages::RollbackRequest::default()
        };
        let applied = with_retries(|| client.rollback(request.clone())).await?;
        await_rollout(&client, applied).await
    }
}

async fn await_rollout(client: &Client, mut applied: AppliedRevision) -> ToolResult {
    let mut latest = StatusReport::default();
    let follow = client.await_verdict(&applied, |report| latest.clone_from(report));
    let outcome = tokio::time::timeout(ROLLOUT_WAIT, follow).await;

    let has_converged = match outcome {
        Ok(Ok(report)) => is_complete(&report),
        Err(_) | Ok(Err(RolloutError::Call(_))) => false,
        Ok(Err(reason)) => {
            return Err(Failure::NotConverged(format!(
                "revision {} was applied, but did not converge: {reason}; see `logs`",
                applied.revision
            )));
        }
    };

    applied.converged = Some(has_converged);
    let mut document = sorted(&applied)?;
    if !has_converged {
        let conditions = latest
            .verdicts
            .iter()
            .flat_map(|verdict| &verdict.conditions);
        document["waiting_for"] = conditions.map(DeploymentCondition::sentence).collect();
        document["hint"] = json!("the rollout is still in progress; see `status`");
    }
    Ok(document)
}
