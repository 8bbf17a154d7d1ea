//! The table of tools, and those that return one document.
//!
//! A tool is the type of its arguments. The doc comments of that type are what the client reads.

use futures::future::LocalBoxFuture;
use jaco_client::{GetQuery, messages};
use jaco_core::cluster::deployment::ReplicaState;
use rmcp::model::{JsonObject, Tool, ToolAnnotations};
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::Deserialize;
use serde_json::{Value, json};

use super::changes::{ApplyTool, PlanTool, RollbackTool, ValidateTool};
use super::logs::LogsTool;
use super::session::{McpSession, ToolArguments, ToolResult, invalid};
use crate::commands::plan::ExplainedReplica;
use crate::commands::{explain, history, target};
use crate::connection::{client, with_retries};
use crate::printer::sorted;

pub(super) struct McpTool {
    pub(super) definition: Tool,
    pub(super) call: fn(&McpSession, JsonObject) -> LocalBoxFuture<'_, ToolResult>,
}

pub(super) fn offered(allows_apply: bool) -> Vec<McpTool> {
    let mut tools = vec![
        tool::<StatusTool>("status"),
        tool::<DoctorTool>("doctor"),
        tool::<WhyTool>("why"),
        tool::<LogsTool>("logs"),
        tool::<HistoryTool>("history"),
        tool::<TopTool>("top"),
        tool::<ValidateTool>("validate"),
        tool::<ExplainTool>("explain"),
    ];
    let plan = tool::<PlanTool>("plan");
    if !allows_apply {
        tools.push(plan);
        return tools;
    }

    // A plan now reads secrets and runs commands, so a client should ask before it too.
    for mut guarded in [
        plan,
        tool::<ApplyTool>("apply"),
        tool::<RollbackTool>("rollback"),
    ] {
        guarded.definition.annotations = Some(ToolAnnotations::new().read_only(false));
        tools.push(guarded);
    }
    tools
}

fn tool<T: ToolArguments>(name: &'static str) -> McpTool {
    let mut schema = input_schema::<T>();
    let description = schema.remove("description").unwrap_or_default();
    let description = description.as_str().unwrap_or_default().replace('\n', " ");
    let annotations = ToolAnnotations::new().read_only(true);

    McpTool {
        definition: Tool::new(name, description, schema).with_annotations(annotations),
        call: |session, mut arguments| {
            // Some models fill in every optional argument.
            arguments.retain(|_, value| value != "");

            Box::pin(async move {
                serde_json::from_value::<T>(arguments.into())
                    .map_err(|error| invalid(format!("invalid arguments: {error}")))?
                    .call(session)
                    .await
            })
        },
    }
}

/// Returns a schema in the subset that all providers of models accept: it has `properties`, one
/// type for each, and no `format`.
fn input_schema<T: JsonSchema>() -> JsonObject {
    let mut schema = SchemaSettings::default()
        .with(|settings| settings.meta_schema = None)
        .into_generator()
        .into_root_schema_for::<T>();
    let mut schema = std::mem::take(schema.ensure_object());
    schema.remove("title");

    let properties = schema.entry("properties").or_insert_with(|| json!({}));
    for property in properties
        .as_object_mut()
        .into_iter()
        .flat_map(JsonObject::values_mut)
        .filter_map(Value::as_object_mut)
    {
        property.remove("format");
        if let Some(first) = property["type"].get(0).cloned() {
            property["type"] = first;
        }
    }

    schema
}

/// Show deployments with their rollouts, replicas, routes and certificates. Replicas that are not
/// running come first.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct StatusTool {
    /// `<deployment>` or `<deployment>/<service>`. Default: everything.
    target: Option<String>,
}

impl ToolArguments for StatusTool {
    async fn call(self, session: &McpSession) -> ToolResult {
        let (deployment, service) = target::target(self.target.as_deref());
        let request = messages::StatusRequest {
            deployment,
            service,
            consistent: false,
        };
        let client = client(&session.context.global)?;
        let mut report = with_retries(|| client.report(request.clone())).await?;
        report.retain_listed();

        // A long list loses its end.
        report.verdicts.sort_by_key(|verdict| verdict.headline);
        let status = &mut report.status;
        status
            .deployments
            .sort_by_key(|row| row.status_details.is_empty());
        status
            .replicas
            .sort_by_key(|row| row.state == ReplicaState::Running);
        sorted(&report)
    }
}

/// List the current and upcoming problems of the cluster, each with advice.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DoctorTool {}

impl ToolArguments for DoctorTool {
    async fn call(self, session: &McpSession) -> ToolResult {
        let client = client(&session.context.global)?;

        sorted(&with_retries(|| client.diagnose(messages::ReadRequest::default())).await?)
    }
}

/// Explain the state, the crashes and the placement of a replica.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WhyTool {
    /// A replica's ID, such as `shop-web-1`, or `<deployment>/<service>`.
    replica: String,
}

impl ToolArguments for WhyTool {
    async fn call(self, session: &McpSession) -> ToolResult {
        let client = client(&session.context.global)?;

        let detail = with_retries(|| client.get_replica(GetQuery::named(&self.replica))).await?;
        sorted(&ExplainedReplica::of(&session.context, detail).await?)
    }
}

/// List the revisions of a deployment, newest first, or show what one of them changed.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct HistoryTool {
    /// The name of the deployment.
    deployment: String,
    /// The revision to compare with the one before it.
    revision: Option<u64>,
}

impl ToolArguments for HistoryTool {
    async fn call(self, session: &McpSession) -> ToolResult {
        let client = client(&session.context.global)?;
        if let Some(revision) = self.revision {
            return history::redacted_changes(&client, &self.deployment, revision).await;
        }

        let request = messages::NameRequest {
            name: self.deployment,
            consistent: false,
        };
        sorted(&with_retries(|| client.history(request.clone())).await?)
    }
}

/// Show the CPU and memory of nodes and replicas, averaged over five minutes, and the requests,
/// errors and latencies of routes.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TopTool {}

impl ToolArguments for TopTool {
    async fn call(self, session: &McpSession) -> ToolResult {
        let client = client(&session.context.global)?;

        sorted(&with_retries(|| client.top(messages::ReadRequest::default())).await?)
    }
}

/// Return the page of the manual about an error code.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ExplainTool {
    /// The `code` of an error or of a replica, such as `image_pull_failed`.
    code: String,
}

impl ToolArguments for ExplainTool {
    async fn call(self, _: &McpSession) -> ToolResult {
        let code = explain::error_code(&self.code)?;

        Ok(json!({"code": code, "page": code.page()}))
    }
}
