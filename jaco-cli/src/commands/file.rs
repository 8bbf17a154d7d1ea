//! `jaco secret` and `jaco config`: manage the cluster-wide values that compose files declare as
//! `external`.

use std::io::{self, IsTerminal, Read};
use std::path::Path;

use jaco_client::messages;
use jaco_core::cluster::files::kind_name;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::spec::FileKind;
use jaco_core::node::ingress::htpasswd;
use jaco_core::view::file::{FileList, FileRow, renewed_in};

use super::confirm::confirm;
use super::preview::named;
use super::waiting::{for_revision, known_revision};
use crate::args::{FileCommand, WaitArgs};
use crate::connection::{client, with_retries};
use crate::printer::{row, table};
use crate::{Context, Failure, exit};

pub(crate) async fn run(
    context: &Context,
    kind: FileKind,
    command: FileCommand,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let word = kind_name(kind);
    let request = |name: &str| messages::FileRequest {
        kind: word.to_owned(),
        name: name.to_owned(),
        consistent: context.global.consistent,
    };

    match command {
        FileCommand::Set {
            name,
            file,
            waiting,
        } => {
            let change = messages::SetFileRequest {
                kind: word.to_owned(),
                data: value(file.as_deref(), word, &name)?,
                name: name.clone(),
            };
            if kind == FileKind::Secret && is_line(&change.data) {
                context.printer.note(
                    "notice: the value ends with a newline, which programs will read as part of \
                     it; use `printf %s` to omit it",
                );
            }
            if kind == FileKind::Secret {
                for notice in htpasswd::notices(&String::from_utf8_lossy(&change.data)) {
                    context.printer.note(&format!("notice: {notice}"));
                }
            }

            let set = with_retries(|| client.set_file(change.clone())).await?;
            let line = format!("Set {word} {name}\n");
            context.printer.document(&set, |_| line)?;

            let all = messages::FileRequest {
                consistent: true,
                ..request("")
            };
            let list: FileList = with_retries(|| client.files(all.clone())).await?;
            match list.files.iter().find(|file| file.name == name) {
                Some(file) => await_users(context, kind, file, waiting).await,
                None => Ok(()),
            }
        }
        FileCommand::List => {
            let list: FileList = with_retries(|| client.files(request(""))).await?;
            context.printer.document(&list, render)
        }
        FileCommand::History { name } => {
            let list: FileList = with_retries(|| client.files(request(""))).await?;
            let found = list.files.into_iter().find(|file| file.name == name);
            let Some(file) = found else {
                let message = format!("the cluster has no {word} \"{name}\"");
                return Err(Error::new(ErrorCode::ValidationFailed, message).into());
            };
            context.printer.document(&file, history)
        }
        FileCommand::Remove { name, yes } => {
            confirm(context, &format!("This deletes the {word} {name}."), yes)?;
            let removed = with_retries(|| client.remove_file(request(&name))).await?;
            let line = format!("Removed {word} {name}\n");
            context.printer.document(&removed, |_| line)
        }
    }
}

/// Names the deployments that get the newest version of a file, and waits until each runs with it.
async fn await_users(
    context: &Context,
    kind: FileKind,
    file: &FileRow,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let mut failures = Vec::new();

    for name in &file.deployments {
        let history = with_retries(|| client.history(named(name))).await?.history;
        let Some(revision) = renewed_in(&history, kind, file) else {
            continue;
        };

        context
            .printer
            .note(&format!("{name} gets it with revision {revision}"));
        match for_revision(context, &known_revision(name.as_str(), revision), waiting).await {
            Err(Failure::NotConverged(reason)) => failures.push(format!("{name}: {reason}")),
            outcome => drop(outcome?),
        }
    }

    if failures.is_empty() {
        Ok(())
    } else {
        Err(Failure::NotConverged(failures.join("; ")))
    }
}

/// Returns true if `value` is a single line with a trailing newline, as written by `echo`. Keys and
/// certificates have several lines.
fn is_line(value: &[u8]) -> bool {
    value.iter().position(|byte| *byte == b'\n') == value.len().checked_sub(1) && !value.is_empty()
}

/// Reads the value from a file, a prompt or standard input. It is never an argument, which other
/// users could read.
fn value(file: Option<&Path>, word: &str, name: &str) -> Result<Vec<u8>, Failure> {
    match file {
        None => read_secret(&format!("Value of {word} {name} (not shown): ")),
        Some(path) if path == Path::new("-") => standard_input(),
        Some(path) => std::fs::read(path).map_err(|error| exit::file("read", path, &error)),
    }
}

/// Prompts for a secret without echoing it, or reads standard input if that is not a terminal.
pub(super) fn read_secret(prompt: &str) -> Result<Vec<u8>, Failure> {
    if !io::stdin().is_terminal() {
        return standard_input();
    }
    let secret = rpassword::prompt_password(prompt);
    secret
        .map(String::into_bytes)
        .map_err(|error| stdin_error(&error))
}

fn standard_input() -> Result<Vec<u8>, Failure> {
    let mut value = Vec::new();
    let read = io::stdin().read_to_end(&mut value);
    read.map_err(|error| stdin_error(&error))?;
    Ok(value)
}

fn stdin_error(error: &io::Error) -> Failure {
    exit::file("read", Path::new("-"), error)
}

fn render(list: &FileList) -> String {
    let rows = list.files.iter().map(|file| {
        let newest = file.versions.last();
        let (version, at) = newest
            .map(|newest| (newest.version, newest.at))
            .unwrap_or_default();
        let users: Vec<&str> = file.deployments.iter().map(|name| name.as_str()).collect();
        row![file.name, version, at, users.join(", ")]
    });
    table(&["NAME", "VERSION", "SET", "USED BY"], rows)
}

fn history(file: &FileRow) -> String {
    let rows = file.versions.iter().rev().map(|stored| {
        row![
            stored.version,
            stored.at,
            stored.by,
            format!("{} bytes", stored.size)
        ]
    });
    table(&["VERSION", "SET", "BY", "SIZE"], rows)
}
