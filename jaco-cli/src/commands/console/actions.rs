//! Passes the page's actions to the cluster, which plans and decides them.

use jaco_client::{Client, messages};
use serde::Deserialize;
use serde_json::Value;

use super::page::{self, BrowserBody};
use crate::Failure;
use crate::connection::with_retries;
use crate::printer::sorted;

/// Maximum size of a request body, in bytes. The largest holds the value of a variable.
const MAX_REQUEST: usize = 256 << 10;

#[derive(Deserialize)]
struct PageAction {
    /// The ID of the plan that the dialog has shown.
    #[serde(default)]
    plan: String,
    #[serde(flatten)]
    action: Value,
}

pub(super) async fn plan(client: &Client, body: impl BrowserBody) -> Result<Value, Failure> {
    let request = read(body).await?;

    sorted(&with_retries(|| client.plan_action(request.clone())).await?)
}

pub(super) async fn act(client: &Client, body: impl BrowserBody) -> Result<Value, Failure> {
    let request = read(body).await?;

    let client = client.with_own_writes();
    sorted(&with_retries(|| client.perform_action(request.clone())).await?)
}

async fn read(body: impl BrowserBody) -> Result<messages::ActionRequest, Failure> {
    let PageAction { plan, action } = page::read_json(body, MAX_REQUEST).await?;

    Ok(messages::ActionRequest {
        action: action.to_string(),
        plan,
    })
}
