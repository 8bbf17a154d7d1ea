//! `jaco history`: lists the revisions of a deployment, or compares two.

use std::time::Duration;

use jaco_client::{Client, messages};
use jaco_core::deployments::view::changes::ChangeAction;
use jaco_core::deployments::view::history::History;
use jaco_core::deployments::view::revision_diff::{FileDiff, RevisionDiff};
use jaco_core::error::ErrorCode;
use serde_json::{Value, json};
use similar::TextDiff;

use super::change_line;
use super::target::deployment_or_local;
use crate::args::HistoryArgs;
use crate::connection::{client, poll, with_retries};
use crate::printer::{plain, row, table};
use crate::{Context, Failure};

/// Time after which the comparison of a file settles for a diff that is longer than necessary.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn run(context: &Context, args: HistoryArgs) -> Result<(), Failure> {
    let deployment = deployment_or_local(context, args.deployment).await?;
    let Some(range) = args.diff.map(Option::unwrap_or_default) else {
        return list(context, deployment).await;
    };

    let client = client(&context.global)?;
    let request = messages::DiffRequest {
        deployment,
        from: range.from,
        to: range.to,
        show_secrets: args.show_secrets,
        consistent: context.global.consistent,
    };
    let diff: RevisionDiff = with_retries(|| client.diff(request.clone())).await?;
    context
        .printer
        .document(&diff, |diff| render(diff, args.show_secrets))
}

/// Returns the history of a deployment, including its latest revision.
pub(super) async fn read(context: &Context, deployment: &str) -> Result<History, Failure> {
    let client = client(&context.global)?;
    let request = messages::NameRequest {
        name: deployment.to_owned(),
        consistent: true,
    };

    with_retries(|| client.history(request.clone())).await
}

/// Works like [`read`], but returns `None` if the deployment does not exist.
pub(super) async fn find(context: &Context, deployment: &str) -> Result<Option<History>, Failure> {
    match read(context, deployment).await {
        Err(Failure::Error(error)) if error.code == ErrorCode::DeploymentNotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

async fn list(context: &Context, deployment: String) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let request = messages::NameRequest {
        name: deployment,
        consistent,
    };
    let answer = with_retries(|| client.history(request.clone())).await?;

    context.printer.document(&answer, |answer| {
        let rows = answer.revisions.iter().map(|row| {
            let commit = answer.commits.get(&row.revision).map(ToString::to_string);
            let current = if row.current { "*" } else { "" };
            let images = row
                .images
                .iter()
                .map(|(service, image)| format!("{service}={image}"));
            row![
                format!("{}{current}", row.revision),
                row.at,
                row.identity,
                match answer.inputs.get(&row.revision) {
                    Some(input) => format!("{} ({input})", row.cause),
                    None => row.cause.to_string(),
                },
                release(answer, row.revision),
                commit.unwrap_or_default(),
                images.collect::<Vec<_>>().join(", ")
            ]
        });
        table(
            &[
                "REVISION", "APPLIED", "BY", "CAUSE", "RELEASE", "COMMIT", "IMAGES",
            ],
            rows,
        )
    })
}

/// Returns the release of a revision, with its outcome in the row that has applied it.
fn release(history: &History, revision: u64) -> String {
    match history.releases.get(&revision) {
        None => String::new(),
        Some(release) if *release != revision => release.to_string(),
        Some(release) if history.served.contains(release) => format!("{release} (served)"),
        Some(release) if history.failed.contains(release) => format!("{release} (failed)"),
        Some(release) => format!("{release} (unproven)"),
    }
}

fn render(diff: &RevisionDiff, show_secrets: bool) -> String {
    let name = &diff.deployment;
    let from = diff.from;
    let to = diff.to;
    let mut lines = vec![format!("{name} from revision {from} to {to}:")];
    lines.extend(diff.changes.iter().map(change_line::describe));
    if diff.changes.is_empty() && diff.files.is_empty() {
        lines.push("  no differences".to_owned());
    }

    for file in &diff.files {
        lines.push(String::new());
        lines.extend(file_lines(diff, file, show_secrets));
    }
    lines.join("\n") + "\n"
}

/// Returns what a revision changed, for the console and `jaco mcp`: a line for each service, route
/// or port, and the lines of the diff.
pub(super) async fn redacted_changes(
    client: &Client,
    deployment: &str,
    revision: u64,
) -> Result<Value, Failure> {
    let request = messages::DiffRequest {
        deployment: deployment.to_owned(),
        to: Some(revision),
        ..messages::DiffRequest::default()
    };
    let diff = poll(|| client.diff(request.clone())).await?;

    let changes: Vec<String> = diff.changes.iter().map(change_line::describe).collect();
    let lines: Vec<String> = diff
        .files
        .iter()
        .flat_map(|file| file_lines(&diff, file, false))
        .collect();
    Ok(json!({"from": diff.from, "to": diff.to, "changes": changes, "diff": lines}))
}

fn file_lines(diff: &RevisionDiff, file: &FileDiff, show_secrets: bool) -> Vec<String> {
    let text = unified(diff, file).unwrap_or_else(|| summary(file, show_secrets));

    text.lines().map(plain).collect()
}

/// Formats a file as a unified diff, if its versions are included.
fn unified(diff: &RevisionDiff, file: &FileDiff) -> Option<String> {
    let [old, new] = file
        .versions
        .as_ref()?
        .each_ref()
        .map(|version| match version {
            Value::String(text) => text.clone(),
            document => serde_saphyr::to_string(document).unwrap_or_default(),
        });

    let name = |revision| format!("{} (revision {revision})", file.path);
    let lines = TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(&old, &new);
    let mut unified = lines.unified_diff();
    let text = unified.header(&name(diff.from), &name(diff.to)).to_string();
    Some(text).filter(|text| !text.is_empty())
}

fn summary(file: &FileDiff, show_secrets: bool) -> String {
    let action = match file.action {
        ChangeAction::Added => "added",
        ChangeAction::Changed => "changed",
        ChangeAction::Removed => "removed",
    };

    let note = match (&file.versions, show_secrets) {
        (Some(_), _) => "",
        (None, true) => "; it is binary or too large to show",
        (None, false) => "; --show-secrets shows the text",
    };
    format!("{} was {action}{note}", file.path)
}
