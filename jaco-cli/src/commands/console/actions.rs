//! Changes that the console can make after the user confirms them, and their plans.

use jaco_client::{Client, messages};
use jaco_core::deployments::way_back::plan::RollbackPlan;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::DeploymentName;
use serde::Deserialize;
use serde_json::Value;

use super::page::{self, BrowserBody};
use crate::Failure;
use crate::commands::preview::named;
use crate::commands::rollback;
use crate::connection::with_retries;
use crate::printer::sorted;

/// Maximum size of a request body, in bytes. The largest holds the value of a variable.
const MAX_REQUEST: usize = 256 << 10;

/// A change requested by the page.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum ConsoleAction {
    Restart {
        deployment: String,
        /// Empty to restart all services.
        service: String,
    },
    Scale {
        deployment: String,
        service: String,
        replicas: u32,
    },
    Rollback(ChosenRevision),
    ApplyVariables {
        deployment: String,
    },
    /// Deploys the head of the source's branch.
    Deploy {
        deployment: DeploymentName,
        /// The commit of the plan that the page showed.
        #[serde(default)]
        commit: String,
    },
    Approve {
        deployment: String,
        commit: String,
    },
    UpdateImage(ChosenImage),
    BackUp {
        deployment: String,
        volume: String,
    },
    Restore(ChosenBackup),
    RunJob {
        deployment: String,
        service: String,
    },
    Maintenance {
        deployment: String,
        on: bool,
        #[serde(default)]
        message: String,
    },
    Promote(ShownRollout),
    Abort(ShownRollout),
    Variable {
        deployment: String,
        name: String,
        /// `None` to remove the variable.
        value: Option<String>,
    },
    ClosePreview {
        deployment: DeploymentName,
    },
    PauseSource {
        deployment: DeploymentName,
    },
    ResumeSource {
        deployment: DeploymentName,
    },
    Drain {
        node: String,
        /// False to make the node schedulable again.
        drain: bool,
    },
}

#[derive(Deserialize)]
struct ChosenImage {
    deployment: String,
    service: String,
    /// Empty for the latest image of the current tag.
    image: String,
}

impl ChosenImage {
    fn request(&self) -> messages::UpdateImageRequest {
        messages::UpdateImageRequest {
            deployment: self.deployment.clone(),
            service: self.service.clone(),
            image: self.image.clone(),
        }
    }
}

#[derive(Deserialize)]
struct ChosenBackup {
    deployment: String,
    volume: String,
    snapshot: String,
    /// The ID of the plan that the dialog has shown.
    #[serde(default)]
    plan: String,
}

impl ChosenBackup {
    fn request(&self) -> messages::SnapshotRequest {
        messages::SnapshotRequest {
            deployment: self.deployment.clone(),
            volume: self.volume.clone(),
            snapshot: self.snapshot.clone(),
            if_plan: self.plan.clone(),
            ..messages::SnapshotRequest::default()
        }
    }
}

#[derive(Deserialize)]
struct ChosenRevision {
    deployment: String,
    to: u64,
    /// True to return only to its release, and keep the current sizes.
    #[serde(default)]
    release: bool,
    /// The ID of the plan that the dialog has shown.
    #[serde(default)]
    plan: String,
}

impl ChosenRevision {
    fn request(&self) -> messages::RollbackRequest {
        messages::RollbackRequest {
            deployment: self.deployment.clone(),
            to: Some(self.to),
            release: self.release,
            if_plan: self.plan.clone(),
            ..messages::RollbackRequest::default()
        }
    }
}

/// The update that the page showed when its dialog was opened.
#[derive(Deserialize)]
struct ShownRollout {
    deployment: String,
    revision: u64,
}

impl ShownRollout {
    /// Returns the request for the update, unless a colleague has replaced it in the meantime.
    async fn request(self, client: &Client) -> Result<messages::NameRequest, Failure> {
        let request = messages::NameRequest {
            name: self.deployment,
            consistent: true,
        };
        let report = with_retries(|| client.rollout(request.clone())).await?;

        if report.revision != self.revision {
            return Err(Failure::NotConverged(format!(
                "{} is at revision {} by now; cancel, and look at that first",
                report.deployment, report.revision
            )));
        }
        Ok(request)
    }
}

/// Returns the cluster's dry run of the requested action.
pub(super) async fn plan(client: &Client, body: impl BrowserBody) -> Result<Value, Failure> {
    match page::read_json(body, MAX_REQUEST).await? {
        ConsoleAction::Deploy { deployment, .. } => {
            sorted(&with_retries(|| client.plan_head(named(&deployment))).await?)
        }
        ConsoleAction::ApplyVariables { deployment } => {
            sorted(&with_retries(|| client.plan_variables(variables_of(&deployment))).await?)
        }
        ConsoleAction::UpdateImage(chosen) => {
            sorted(&with_retries(|| client.plan_image(chosen.request())).await?)
        }
        ConsoleAction::Restore(chosen) => Ok(shown(
            &with_retries(|| client.preview_restore(chosen.request())).await?,
        )),
        ConsoleAction::Rollback(chosen) => Ok(shown(
            &with_retries(|| client.plan_rollback(chosen.request())).await?,
        )),
        _ => Err(Error::new(ErrorCode::ValidationFailed, "this action has no dry run").into()),
    }
}

fn shown(plan: &RollbackPlan) -> Value {
    serde_json::json!({"id": plan.id, "lines": rollback::lines(plan)})
}

/// Performs the requested action and returns the same document as the matching CLI command.
pub(super) async fn act(client: &Client, body: impl BrowserBody) -> Result<Value, Failure> {
    let action = page::read_json(body, MAX_REQUEST).await?;

    let client = client.with_own_writes();
    match action {
        ConsoleAction::Restart {
            deployment,
            service,
        } => {
            let request = messages::RestartRequest {
                deployment,
                service,
                recreate: false,
                expected_files: Vec::new(),
            };
            sorted(&with_retries(|| client.restart(request.clone())).await?)
        }
        ConsoleAction::Scale {
            deployment,
            service,
            replicas,
        } => {
            let request = messages::ScaleRequest {
                deployment,
                service,
                replicas,
                others: Vec::new(),
            };
            sorted(&with_retries(|| client.scale(request.clone())).await?)
        }
        ConsoleAction::Rollback(chosen) => {
            sorted(&with_retries(|| client.rollback(chosen.request())).await?)
        }
        ConsoleAction::ApplyVariables { deployment } => {
            sorted(&with_retries(|| client.apply_variables(variables_of(&deployment))).await?)
        }
        ConsoleAction::Deploy { deployment, commit } => deploy(&client, &deployment, &commit).await,
        ConsoleAction::Approve { deployment, commit } => {
            let request = commit_request(&deployment, &commit);
            sorted(&with_retries(|| client.approve_commit(request.clone())).await?)
        }
        ConsoleAction::UpdateImage(chosen) => {
            sorted(&with_retries(|| client.update_image(chosen.request())).await?)
        }
        ConsoleAction::BackUp { deployment, volume } => {
            let request = messages::VolumeRequest {
                deployment,
                volume,
                ..messages::VolumeRequest::default()
            };
            sorted(&with_retries(|| client.snapshot(request.clone())).await?)
        }
        ConsoleAction::Restore(chosen) => {
            sorted(&with_retries(|| client.restore_snapshot(chosen.request())).await?)
        }
        ConsoleAction::RunJob {
            deployment,
            service,
        } => {
            let request = messages::RunRequest {
                deployment,
                service,
            };
            sorted(&with_retries(|| client.run_now(request.clone())).await?)
        }
        ConsoleAction::Maintenance {
            deployment,
            on,
            message,
        } => {
            let request = messages::MaintenanceRequest {
                deployment,
                on,
                message,
                hold_seconds: 0,
            };
            sorted(&with_retries(|| client.maintenance(request.clone())).await?)
        }
        ConsoleAction::Promote(shown) => {
            let request = messages::PromoteRequest {
                if_revision: Some(shown.revision),
                name: shown.request(&client).await?.name,
            };
            sorted(&with_retries(|| client.promote_rollout(request.clone())).await?)
        }
        ConsoleAction::Abort(shown) => {
            let request = shown.request(&client).await?;
            sorted(&with_retries(|| client.abort_rollout(request.clone())).await?)
        }
        ConsoleAction::Variable {
            deployment,
            name,
            value,
        } => {
            let mut request = variables_of(&deployment);
            match value {
                Some(value) => request.set.extend([(name, value)]),
                None => request.remove.push(name),
            }
            sorted(&with_retries(|| client.change_variables(request.clone())).await?)
        }
        ConsoleAction::ClosePreview { deployment } => {
            deployment.check_preview()?;
            sorted(&with_retries(|| client.delete(named(&deployment))).await?)
        }
        ConsoleAction::PauseSource { deployment } => {
            sorted(&with_retries(|| client.pause_source(named(&deployment))).await?)
        }
        ConsoleAction::ResumeSource { deployment } => {
            sorted(&with_retries(|| client.resume_source(named(&deployment))).await?)
        }
        ConsoleAction::Drain { node, drain } => {
            let request = messages::DrainNodeRequest {
                hostname: node,
                drain,
            };
            sorted(&with_retries(|| client.drain_node(request.clone())).await?)
        }
    }
}

/// Deploys the head of the branch, unless a push has replaced the commit that was `shown`.
async fn deploy(client: &Client, name: &DeploymentName, shown: &str) -> Result<Value, Failure> {
    let head = with_retries(|| client.plan_head(named(name))).await?;
    if head.commit != shown {
        return Err(Failure::NotConverged(format!(
            "the branch of {name} has a newer commit by now; cancel, and look at its plan first"
        )));
    }

    sorted(&with_retries(|| client.sync_source(named(name))).await?)
}

pub(super) fn commit_request(deployment: &str, commit: &str) -> messages::CommitRequest {
    messages::CommitRequest {
        deployment: deployment.to_owned(),
        commit: commit.to_owned(),
    }
}

fn variables_of(deployment: &str) -> messages::ChangeVariablesRequest {
    messages::ChangeVariablesRequest {
        deployment: deployment.to_owned(),
        ..messages::ChangeVariablesRequest::default()
    }
}
