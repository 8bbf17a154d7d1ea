//! `jaco env`: manages the variables that the cluster stores for a deployment.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::path::Path;

use jaco_client::messages::ChangeVariablesRequest;
use jaco_core::cluster::variables::is_deployment_name;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::DeploymentName;
use jaco_core::manifest::variable_sources::parse_variables;
use jaco_core::notice::Notice;
use jaco_core::status::variables::VariableList;

use super::apply::revision_line;
use super::confirm::confirm;
use super::inputs::stored_variables;
use super::revisions::finish;
use super::target::deployment_or_local;
use crate::args::WaitArgs;
use crate::args::environment::{ApplyVariablesArgs, EnvCommand};
use crate::connection::{client, with_retries};
use crate::input::{STANDARD_INPUT, read_secret, read_text};
use crate::printer::{row, table};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, command: EnvCommand) -> Result<(), Failure> {
    match command {
        EnvCommand::Set {
            mut words,
            file,
            then,
        } => {
            let deployment = take_deployment(context, &mut words).await?;
            let values = values(&words, file.as_deref())?;

            let names: Vec<&str> = values.keys().map(String::as_str).collect();
            let summary = format!("Set {} for {deployment}\n", names.join(", "));
            let request = ChangeVariablesRequest {
                deployment,
                set: values.into_iter().collect(),
                remove: Vec::new(),
            };
            change(context, request, summary, then).await
        }
        EnvCommand::Apply {
            deployment,
            waiting,
        } => {
            let request = ChangeVariablesRequest {
                deployment: deployment_or_local(context, deployment).await?,
                ..ChangeVariablesRequest::default()
            };
            apply(context, &request, waiting).await
        }
        EnvCommand::List {
            deployment,
            show_secrets,
        } => {
            let deployment = deployment_or_local(context, deployment).await?;
            let list = stored_variables(context, &deployment, show_secrets).await?;
            context.printer.document(&list, render)
        }
        EnvCommand::Remove {
            mut words,
            yes,
            then,
        } => {
            let deployment = take_deployment(context, &mut words).await?;
            let what = format!("{} from {deployment}", words.join(", "));
            if !words.is_empty() {
                confirm(context, &format!("This deletes {what}."), yes)?;
            }

            let request = ChangeVariablesRequest {
                deployment,
                remove: words,
                ..ChangeVariablesRequest::default()
            };
            change(context, request, format!("Removed {what}\n"), then).await
        }
    }
}

async fn change(
    context: &Context,
    request: ChangeVariablesRequest,
    summary: String,
    then: ApplyVariablesArgs,
) -> Result<(), Failure> {
    let deployment = &request.deployment;
    if request.set.is_empty() && request.remove.is_empty() {
        return Err(invalid(format!(
            "name a variable after the deployment \"{deployment}\""
        )));
    }

    if then.apply {
        return apply(context, &request, then.waiting).await;
    }

    let client = client(&context.global)?;
    let list = with_retries(|| client.change_variables(request.clone())).await?;
    context.printer.document(&list, |_| summary)?;
    if !list.pending.is_empty() {
        context.printer.note(&format!(
            "The next deploy uses this; `jaco env apply {deployment}` does so without the files."
        ));
        return Ok(());
    }

    let parent = DeploymentName::new(deployment).parent();
    if !list.deployed {
        let owner = parent
            .as_ref()
            .map_or(deployment.as_str(), DeploymentName::as_str);
        context.printer.notice(&Notice::NotDeployed {
            owner: owner.to_string(),
        });
    }

    let (command, key) = match parent {
        Some(_) => ("`jaco preview up`", "previews.environment"),
        None => ("deploy", "environment"),
    };
    context.printer.note(&format!(
        "The next {command} uses this, if `{key}` in jaco.yaml lists `cluster`."
    ));
    Ok(())
}

async fn apply(
    context: &Context,
    request: &ChangeVariablesRequest,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let applied = with_retries(|| client.apply_variables(request.clone())).await?;

    let line = revision_line(&applied);
    finish(context, applied, waiting, line).await
}

/// Removes and returns the first word if it can name a deployment, or else returns the folder's.
async fn take_deployment(context: &Context, words: &mut Vec<String>) -> Result<String, Failure> {
    if let Some(word) = words.first()
        && let Ok(parent) = DeploymentName::new(word).check_preview()
    {
        return Err(invalid(format!(
            "{word} has no variables of its own; all previews share those of {parent}.preview"
        )));
    }

    let is_named = words.first().is_some_and(|word| is_deployment_name(word));

    deployment_or_local(context, is_named.then(|| words.remove(0))).await
}

/// Returns the variables of the file, overridden by those of the arguments.
fn values(words: &[String], file: Option<&Path>) -> Result<BTreeMap<String, String>, Failure> {
    let without_value = words.iter().filter(|word| !word.contains('=')).count();
    let readers = without_value + usize::from(file == Some(Path::new(STANDARD_INPUT)));
    if readers > 1 && !io::stdin().is_terminal() {
        return Err(invalid(
            "standard input holds only one value; write NAME=value, or use --file",
        ));
    }

    let mut values = BTreeMap::new();
    if let Some(path) = file {
        let parsed = parse_variables(&read_text(path)?);
        values.extend(parsed.map_err(|error| invalid(format!("{}: {error}", path.display())))?);
    }
    for word in words {
        match word.split_once('=') {
            Some((name, value)) => values.insert(name.to_owned(), value.to_owned()),
            None => values.insert(word.clone(), read_value(word)?),
        };
    }

    Ok(values)
}

fn read_value(name: &str) -> Result<String, Failure> {
    let text = read_secret(&format!("Value of {name} (not shown): "))?;

    // Empty input usually means that the program before the pipe has failed.
    let line = text
        .strip_suffix("\r\n")
        .or_else(|| text.strip_suffix('\n'));
    match line.unwrap_or(&text) {
        "" => Err(invalid(format!(
            "got no value for {name}; write {name}= for an empty one"
        ))),
        value => Ok(value.to_owned()),
    }
}

fn render(list: &VariableList) -> String {
    let rows = list.variables.iter().map(|variable| {
        row![
            variable.name,
            variable.value.as_deref().unwrap_or("[redacted]")
        ]
    });

    let mut text = table(&["NAME", "VALUE"], rows);
    if !list.pending.is_empty() {
        let names = Vec::from_iter(list.pending.clone()).join(", ");
        text += &format!(
            "\nPending until `jaco env apply {}`: {names}\n",
            list.deployment
        );
    }
    text
}

fn invalid(message: impl Into<String>) -> Failure {
    Error::new(ErrorCode::ValidationFailed, message)
        .with("field", "variables")
        .into()
}
