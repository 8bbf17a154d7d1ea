//! Changes that the console can make after the user confirms them.

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use jaco_client::messages;
use jaco_core::error::{Error, ErrorCode};
use serde::Deserialize;
use serde_json::Value;

use crate::Failure;
use crate::args::Global;
use crate::connection::{client, with_retries};
use crate::printer::sorted;

/// Maximum size of a request body, in bytes. Requests contain only short names.
const MAX_REQUEST: usize = 4 << 10;

/// A change requested by the page.
#[derive(Debug, Deserialize)]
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
    Drain {
        node: String,
        /// False to make the node schedulable again.
        drain: bool,
    },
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
        ConsoleAction::Drain { node, drain } => {
            let request = messages::DrainNodeRequest {
                hostname: node,
                drain,
            };
            sorted(&with_retries(|| client.drain_node(request.clone())).await?)
        }
    }
}
