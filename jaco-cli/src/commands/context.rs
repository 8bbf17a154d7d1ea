//! `jaco context`: exports, adds, selects, lists and removes contexts.

use jaco_client::contexts::{exported, renewed};
use jaco_client::{Contexts, messages};
use jaco_core::context::{ContextRow, Remote};
use jaco_core::health::view::cluster::ClusterStatus;
use serde_json::json;

use super::token;
use crate::args::{ContextCommand, IssueToken};
use crate::connection::{client, connect, with_retries};
use crate::input::read_secret;
use crate::printer::{row, table};
use crate::{Context, Failure};

const PROMPT: &str = "Line from `jaco context export` (not shown): ";
/// Default context name for a cluster without a name.
const UNNAMED: &str = "jaco";

pub(crate) async fn run(context: &Context, command: ContextCommand) -> Result<(), Failure> {
    let contexts = Contexts::of_user();
    match command {
        ContextCommand::Export(args) => export(context, args).await,
        ContextCommand::Add { line, name } => {
            let added = add(&contexts, line, name).await?;
            let message = |row: &ContextRow| format!("Added context {}\n", row.name);
            context.printer.document(&added, message)?;
            if !added.current {
                let name = &added.name;
                let hint = format!("Run `jaco context use {name}` to make it the current context.");
                context.printer.note(&hint);
            }
            Ok(())
        }
        ContextCommand::Use { name } => {
            contexts.set_current(&name)?;
            let message = |row: &ContextRow| format!("Using context {}\n", row.name);
            context.printer.document(&contexts.row(name)?, message)
        }
        ContextCommand::List => context.printer.document(&contexts.list()?, |list| {
            let rows = list.contexts.iter().map(|entry| {
                let current = if entry.current { "yes" } else { "" };
                row![entry.name, current, entry.addresses.join(", ")]
            });
            table(&["CONTEXT", "CURRENT", "ADDRESSES"], rows)
        }),
        ContextCommand::Remove { name } => {
            let removed = contexts.remove(&name)?;
            let message = format!("Removed context {name}\n");
            context
                .printer
                .document(&json!({ "name": name }), |_| message)?;
            if matches!(removed, Remote::Api(_)) {
                let hint = "Its token is still valid: run `jaco token revoke` to revoke it.";
                context.printer.note(hint);
            }
            Ok(())
        }
    }
}

async fn export(context: &Context, args: IssueToken) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let read = messages::ReadRequest { consistent: true };
    let status: ClusterStatus = with_retries(|| client.status_of_member(read)).await?;

    let answer = token::issue(context, &client, args).await?;
    let remote = exported(&status, answer.token)?;
    let line = remote.line();

    let document = json!({
        "name": answer.name, "line": &*line, "addresses": remote.addresses(),
    });
    context
        .printer
        .document(&document, |_| format!("{}\n", &*line))?;
    context.printer.note(
        "Pass this line to `jaco context add` on another machine, or set it as JACO_CONTEXT_LINE \
         in a pipeline. It contains a token and is shown only once.",
    );
    Ok(())
}

/// Adds a context. Contacts the cluster first, so that only working contexts are saved.
async fn add(
    contexts: &Contexts,
    line: Option<String>,
    name: Option<String>,
) -> Result<ContextRow, Failure> {
    let line = match line {
        Some(line) if line != "-" => line,
        _ => read_secret(PROMPT)?,
    };
    let remote = Remote::parse(&line)?;

    let client = connect(&remote)?;
    let read = messages::ReadRequest { consistent: false };
    let status: ClusterStatus = with_retries(|| client.status_of_member(read)).await?;

    let name = name
        .or(status.name.clone())
        .unwrap_or_else(|| UNNAMED.to_owned());
    contexts.add(&name, &renewed(remote, &status)?)?;
    Ok(contexts.row(name)?)
}
