//! Changes that the console can make after the user confirms them.

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use jaco_client::{Client, messages};
use jaco_core::error::{Error, ErrorCode};
use serde::Deserialize;
use serde_json::Value;

use crate::Failure;
use crate::args::Global;
use crate::connection::{client, with_retries};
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
    Promote(ShownRollout),
    Abort(ShownRollout),
    Variable {
        deployment: String,
        name: String,
        /// `None` to remove the variable.
        value: Option<String>,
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
pub(super) async fn act(global: &Global, body: Incoming) -> Result<Value, Failure> {
    let invalid = |reason: String| Error::new(ErrorCode::ValidationFailed, reason);
    let body = Limited::new(body, MAX_REQUEST)
        .collect()
        .await
        .map_err(|error| invalid(error.to_string()))?
        .to_bytes();
    let action = serde_json::from_slice(&body).map_err(|error| invalid(error.to_string()))?;

    let client = client(global)?;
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
        ConsoleAction::Drain { node, drain } => {
            let request = messages::DrainNodeRequest {
                hostname: node,
                drain,
            };
            sorted(&with_retries(|| client.drain_node(request.clone())).await?)
        }
    }
}
