//! Changes that the console can make after the user confirms them.

use jaco_client::{Client, messages};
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
    Rollback {
        deployment: String,
        to: u64,
    },
    /// Returns to the release of `to`, as planned at revision `from`.
    RollbackRelease {
        deployment: String,
        from: u64,
        to: u64,
    },
    ApplyVariables {
        deployment: String,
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
            };
            sorted(&with_retries(|| client.scale(request.clone())).await?)
        }
        ConsoleAction::Rollback { deployment, to } => {
            let request = messages::RollbackRequest {
                deployment,
                to: Some(to),
            };
            sorted(&with_retries(|| client.rollback(request.clone())).await?)
        }
        ConsoleAction::RollbackRelease {
            deployment,
            from,
            to,
        } => sorted(&rollback::to_release(&client, &deployment, from, to).await?),
        ConsoleAction::ApplyVariables { deployment } => {
            let request = messages::ChangeVariablesRequest {
                deployment,
                ..messages::ChangeVariablesRequest::default()
            };
            sorted(&with_retries(|| client.apply_variables(request.clone())).await?)
        }
        ConsoleAction::Promote(shown) => {
            let request = shown.request(&client).await?;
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
            let mut request = messages::ChangeVariablesRequest {
                deployment,
                ..messages::ChangeVariablesRequest::default()
            };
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
