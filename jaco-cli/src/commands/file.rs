//! `jaco secret` and `jaco config`: manage the cluster-wide values that compose files declare as
//! `external`.

use std::io::{self, IsTerminal};
use std::path::Path;

use jaco_client::messages;
use jaco_core::access::limits::MAX_FILE_BYTES;
use jaco_core::cluster::files::kind_name;
use jaco_core::deployments::view::file::{FileList, FileRow, renewed_in};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ingress::htpasswd;
use jaco_core::manifest::decode_text_lossy;
use jaco_core::manifest::spec::FileKind;

use super::confirm::confirm;
use super::preview::named;
use super::waiting::{for_revision, known_revision};
use crate::args::{FileCommand, WaitArgs};
use crate::connection::{client, with_retries};
use crate::input::{STANDARD_INPUT, read_bytes, read_secret};
use crate::printer::{row, table};
use crate::{Context, Failure};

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
                data: value(file.as_deref(), kind, &name)?,
                name: name.clone(),
            };
            if kind == FileKind::Secret {
                context
                    .printer
                    .notices(&htpasswd::notices(&decode_text_lossy(&change.data)));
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
        let history = with_retries(|| client.history(named(name))).await?;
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

/// Reads the value from a file, a prompt or standard input. Only a file is taken as it is.
fn value(file: Option<&Path>, kind: FileKind, name: &str) -> Result<Vec<u8>, Failure> {
    let word = kind_name(kind);
    let input = Path::new(STANDARD_INPUT);

    let mut value = match file {
        Some(path) if path != input => return read_bytes(path, MAX_FILE_BYTES),
        None if io::stdin().is_terminal() => {
            read_secret(&format!("Value of {word} {name} (not shown): "))?.into_bytes()
        }
        _ => read_bytes(input, MAX_FILE_BYTES)?,
    };
    if kind == FileKind::Secret
        && let Some(line) = single_line(&value)
    {
        value.truncate(line.len());
    }

    // Empty input usually means that the program before the pipe has failed.
    if value.is_empty() {
        let message =
            format!("got no value for {word} {name}; for an empty one, name an empty file");
        return Err(Error::invalid("value", message).into());
    }
    Ok(value)
}

/// Returns the text without its line end if `value` is one line, as written by `echo`. Certificates
/// have several lines, and a binary key may end with the byte of a newline.
fn single_line(value: &[u8]) -> Option<&str> {
    let text = str::from_utf8(value).ok()?.strip_suffix('\n')?;
    let line = text.strip_suffix('\r').unwrap_or(text);

    (!line.contains(|letter: char| letter.is_control() && letter != '\t')).then_some(line)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_line_of_text_loses_its_line_end() {
        assert_eq!(single_line(b"pass word \n"), Some("pass word "));
        assert_eq!(single_line(b"password\r\n"), Some("password"));

        for kept in [&b"password"[..], b"a\nb\n", b"a\n\n", b"\xff\n", b"\x01\n"] {
            assert_eq!(single_line(kept), None);
        }
    }
}
