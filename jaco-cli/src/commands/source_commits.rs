//! The commands of `jaco source` that concern single commits.

use jaco_client::{Client, messages};
use jaco_core::deployments::view::changes::Change;
use jaco_core::deployments::view::source_commits::{CommitList, CommitState};
use jaco_core::error::Error;
use jaco_core::id::short_id;

use super::change_line::describe;
use super::confirm::confirm;
use crate::connection::with_retries;
use crate::printer::{notice_line, row, table, upper};
use crate::{Context, Failure};

pub(super) fn named(deployment: &str) -> messages::NameRequest {
    messages::NameRequest {
        name: deployment.to_owned(),
        consistent: true,
    }
}

pub(super) async fn list(
    context: &Context,
    client: &Client,
    deployment: &str,
) -> Result<(), Failure> {
    if with_retries(|| client.sources(named(deployment)))
        .await?
        .sources
        .is_empty()
    {
        let message = format!("\"{deployment}\" has no source; see `jaco source list`");
        return Err(Error::invalid("source", message).into());
    }

    let list = with_retries(|| client.commits(named(deployment))).await?;
    context.printer.document(&list, render)
}

pub(super) async fn logs(
    context: &Context,
    client: &Client,
    deployment: String,
    commit: Option<String>,
) -> Result<(), Failure> {
    let request = request(deployment, commit.unwrap_or_default());
    let output = with_retries(|| client.build_output(request.clone())).await?;

    context
        .printer
        .document(&output, |output| output.lines.join("\n") + "\n")
}

pub(super) async fn plan(
    context: &Context,
    client: &Client,
    deployment: &str,
) -> Result<(), Failure> {
    let plan = with_retries(|| client.plan_head(named(deployment))).await?;

    context.printer.document(&plan, |plan| {
        let mut lines = vec![title(&plan.commit, &plan.subject, &plan.author)];
        lines.extend(
            plan.builds
                .iter()
                .map(|service| format!("  build {service}")),
        );
        lines.extend(effects(&plan.changes, &plan.warnings));
        lines.extend(plan.changes.is_empty().then(|| "  no changes".to_owned()));
        lines.extend(plan.notices.iter().map(notice_line));
        lines.join("\n") + "\n"
    })
}

/// Shows the held commit, and approves exactly that one.
pub(super) async fn approve(
    context: &Context,
    client: &Client,
    deployment: &str,
    commit: Option<String>,
    yes: bool,
) -> Result<(), Failure> {
    let wanted = commit.unwrap_or_default();
    let commits = with_retries(|| client.commits(named(deployment)))
        .await?
        .commits;
    let held = commits
        .into_iter()
        .find(|row| row.state == CommitState::Held && row.id.starts_with(&wanted))
        .ok_or_else(|| {
            Error::invalid(
                "commit",
                format!("no such commit is held; see `jaco source commits {deployment}`"),
            )
        })?;

    context
        .printer
        .note(&title(&held.id, &held.subject, &held.author));
    for line in effects(&held.changes, &held.warnings) {
        context.printer.note(&line);
    }
    confirm(
        context,
        "This deploys the commit despite these warnings.",
        yes,
    )?;

    let request = request(deployment.to_owned(), held.id);
    with_retries(|| client.approve_commit(request.clone()))
        .await
        .map(drop)
}

/// Returns true if the deployment has a source that builds its images.
pub(super) async fn has_builder(client: &Client, deployment: &str) -> bool {
    let list = client.sources(named(deployment)).await;

    list.is_ok_and(|list| list.sources.iter().any(|row| row.build_on.is_some()))
}

fn request(deployment: String, commit: String) -> messages::CommitRequest {
    messages::CommitRequest { deployment, commit }
}

fn title(id: &str, subject: &str, author: &str) -> String {
    format!("Commit {} by {author}: {subject}", short_id(id))
}

fn effects(changes: &[Change], warnings: &[String]) -> Vec<String> {
    let changes = changes
        .iter()
        .map(|change| format!("  {}", describe(change)));

    changes
        .chain(warnings.iter().map(|warning| format!("warning: {warning}")))
        .collect()
}

fn render(list: &CommitList) -> String {
    if list.commits.is_empty() {
        return "no commits yet: the next push or `jaco source sync` adds one\n".to_owned();
    }

    let rows = list.commits.iter().map(|commit| {
        row![
            short_id(&commit.id),
            upper(&commit.state),
            commit
                .revision
                .map_or_else(|| "-".to_owned(), |number| number.to_string()),
            format!("{:.24}", commit.author),
            format!("{:.50}", commit.subject),
            commit.reason.as_deref().unwrap_or_default()
        ]
    });
    table(
        &["COMMIT", "STATE", "REVISION", "AUTHOR", "MESSAGE", "REASON"],
        rows,
    )
}
