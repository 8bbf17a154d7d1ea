//! The documents that the console reads, most of them in the format of `-o json`.

use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use jaco_client::{Client, GetQuery, messages};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentKind, DeploymentName};
use serde_json::Value;

use super::page::{self, BrowserBody, PageBody};
use super::{actions, logs};
use crate::Failure;
use crate::commands::history;
use crate::commands::target::since_argument;
use crate::connection::{poll, with_retries};
use crate::printer::sorted;

/// Answers a request that both consoles have, after it has been admitted.
pub(super) async fn answer(
    client: &Client,
    head: &Parts,
    path: &[&str],
    body: impl BrowserBody,
) -> Response<PageBody> {
    match (&head.method, path) {
        (&Method::GET, ["api", "logs"]) => {
            logs::stream(client, head.uri.query().unwrap_or_default())
                .await
                .unwrap_or_else(|failure| page::document(Err(failure)))
        }
        (&Method::GET, ["api", what @ ..]) => page::document(read(client, what).await),
        (&Method::POST, ["api", "act"]) => page::document(actions::act(client, body).await),
        (&Method::POST, ["api", "plan"]) => page::document(actions::plan(client, body).await),
        _ => page::text(StatusCode::NOT_FOUND, "not found"),
    }
}

/// Returns the document at the API path `what`.
async fn read(client: &Client, what: &[&str]) -> Result<Value, Failure> {
    let now = messages::ReadRequest { consistent: false };
    match *what {
        ["cluster"] => sorted(&poll(|| client.status_of_member(now)).await?),
        ["doctor"] => sorted(&poll(|| client.diagnose(now)).await?),
        ["rights"] => sorted(&poll(|| client.own_rights(messages::Empty {})).await?),
        ["status"] => {
            let mut report = poll(|| client.report(messages::StatusRequest::default())).await?;
            report.retain_listed();
            sorted(&report)
        }
        ["top"] => sorted(&poll(|| client.top(now)).await?),
        ["status", deployment] => sorted(&poll(|| client.report(status_of(deployment))).await?),
        ["usage", seconds, ref shown @ ..] if let Ok(seconds) = seconds.parse() => {
            let mut history =
                poll(|| client.usage_history(messages::UsageRequest { seconds })).await?;
            for point in &mut history.samples {
                point
                    .deployments
                    .retain(|name, _| shown.contains(&name.as_str()));
            }
            sorted(&history)
        }
        ["previews"] => sorted(&poll(|| client.previews(named(""))).await?),
        ["sources"] => sorted(&poll(|| client.sources(named(""))).await?),
        ["commits", deployment] => sorted(&poll(|| client.commits(named(deployment))).await?),
        ["output", deployment, commit] => {
            let request = messages::CommitRequest {
                deployment: deployment.to_owned(),
                commit: commit.to_owned(),
            };
            sorted(&poll(|| client.build_output(request.clone())).await?)
        }
        ["audit", since] => {
            let request = messages::AuditRequest {
                since: since_argument(Some(since))?,
                ..messages::AuditRequest::default()
            };
            sorted(&poll(|| client.audit(request.clone())).await?)
        }
        ["history", deployment] => sorted(&poll(|| client.history(named(deployment))).await?),
        ["rollout", deployment] => sorted(&poll(|| client.rollout(named(deployment))).await?),
        ["changes", deployment, revision] if let Ok(revision) = revision.parse() => {
            history::redacted_changes(client, deployment, revision).await
        }
        ["volumes"] => sorted(&poll(|| client.volumes(now)).await?),
        ["copies", deployment] => {
            sorted(&poll(|| client.volume_status(status_of(deployment))).await?)
        }
        ["snapshots", deployment] => {
            let request = messages::SnapshotRequest {
                deployment: deployment.to_owned(),
                ..messages::SnapshotRequest::default()
            };
            // A distant store can take longer than a poll may.
            sorted(&with_retries(|| client.snapshots(request.clone())).await?)
        }
        ["variables", deployment] => {
            let request = messages::VariablesRequest {
                deployment: deployment.to_owned(),
                show_secrets: false,
            };
            sorted(&poll(|| client.variables(request.clone())).await?)
        }
        ["deployment", name] if DeploymentName::new(name).kind() != DeploymentKind::Api => {
            sorted(&poll(|| client.get_deployment(GetQuery::named(name))).await?)
        }
        ["replica", name] => sorted(&poll(|| client.get_replica(GetQuery::named(name))).await?),
        _ => {
            let message = format!("unknown console resource {}", what.join("/"));
            Err(Error::new(ErrorCode::ValidationFailed, message).into())
        }
    }
}

fn named(deployment: &str) -> messages::NameRequest {
    messages::NameRequest {
        name: deployment.to_owned(),
        consistent: false,
    }
}

fn status_of(deployment: &str) -> messages::StatusRequest {
    messages::StatusRequest {
        deployment: deployment.to_owned(),
        ..messages::StatusRequest::default()
    }
}
