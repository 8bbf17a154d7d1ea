//! `secret` and `config`: the cluster's own, which compose files use as `external`.

use std::io::{self, IsTerminal, Read};
use std::path::Path;

use jaco_core::cluster::files::word;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::spec::FileKind;
use jaco_core::view::file::{FileList, FileRow};

use crate::cli::args::FileCommand;
use crate::cli::printer::{row, table};
use crate::cli::wiring::{client, messages, with_retries};
use crate::cli::{Context, Failure, exit};

pub(in crate::cli) async fn run(
    context: &Context,
    kind: FileKind,
    command: FileCommand,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let word = word(kind);
    let request = |name: &str| messages::FileRequest {
        kind: word.to_owned(),
        name: name.to_owned(),
        consistent: context.global.consistent,
    };
    match command {
        FileCommand::Set { name, file } => {
            let request = messages::SetFileRequest {
                kind: word.to_owned(),
                data: value(file.as_deref(), word, &name)?,
                name: name.clone(),
            };
            if kind == FileKind::Secret && is_line(&request.data) {
                context.printer.note(
                    "notice: the value ends with a newline, which programs read as part of it; \
                     `printf %s` writes none",
                );
            }
            let set = with_retries(|| client.set_file(request.clone())).await?;
            let line = format!("Set {word} {name}\n");
            context.printer.document(&set, |_| line)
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
        FileCommand::Remove { name } => {
            let gone = with_retries(|| client.remove_file(request(&name))).await?;
            let line = format!("Removed {word} {name}\n");
            context.printer.document(&gone, |_| line)
        }
    }
}

/// Returns true for a single line with its newline, as `echo` writes it. Keys and certificates have
/// several lines.
fn is_line(value: &[u8]) -> bool {
    value.iter().position(|byte| *byte == b'\n') == value.len().checked_sub(1) && !value.is_empty()
}

/// The value, which is never an argument: others could read it there.
fn value(file: Option<&Path>, word: &str, name: &str) -> Result<Vec<u8>, Failure> {
    match file {
        None => typed(&format!("Value of {word} {name} (not shown): ")),
        Some(path) if path == Path::new("-") => standard_input(),
        Some(path) => std::fs::read(path).map_err(|error| exit::file("read", path, &error)),
    }
}

/// A secret that is typed on a terminal without being shown, or comes from standard input.
pub(super) fn typed(question: &str) -> Result<Vec<u8>, Failure> {
    if !io::stdin().is_terminal() {
        return standard_input();
    }
    let typed = rpassword::prompt_password(question);
    typed
        .map(String::into_bytes)
        .map_err(|error| unread(&error))
}

fn standard_input() -> Result<Vec<u8>, Failure> {
    let mut value = Vec::new();
    let read = io::stdin().read_to_end(&mut value);
    read.map_err(|error| unread(&error))?;
    Ok(value)
}

fn unread(error: &io::Error) -> Failure {
    exit::file("read", Path::new("-"), error)
}

fn render(list: &FileList) -> String {
    let rows = list.files.iter().map(|file| {
        let newest = file.versions.last();
        let (version, at) = newest.map(|it| (it.version, it.at)).unwrap_or_default();
        let users: Vec<&str> = file.deployments.iter().map(|it| it.as_str()).collect();
        row![file.name, version, at, users.join(", ")]
    });
    table(&["NAME", "VERSION", "SET", "USED BY"], rows)
}

fn history(file: &FileRow) -> String {
    let rows = file.versions.iter().rev();
    let rows = rows.map(|it| row![it.version, it.at, it.by, format!("{} bytes", it.size)]);
    table(&["VERSION", "SET", "BY", "SIZE"], rows)
}
