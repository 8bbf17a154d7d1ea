//! Commands that need no daemon: `explain`, `schema`, `completion`, `man-pages` and `version`.

use std::path::Path;

use clap::CommandFactory;
use clap_complete::Shell;
use jaco_core::error::{Error, ErrorCode};
use serde_json::{Value, json};

use crate::{Cli, Context, Failure, completion, exit, go_output};

const SCHEMA: &str = include_str!("../../../docs/reference/jaco.schema.json");

pub(crate) fn explain(context: &Context, code: &str) -> Result<(), Failure> {
    let code = error_code(code)?;
    let document = json!({"code": code, "hint": code.hint(), "page": code.page()});
    context
        .printer
        .document(&document, |_| code.page().to_owned())
}

pub(super) fn error_code(text: &str) -> Result<ErrorCode, Error> {
    ErrorCode::parse(text).ok_or_else(|| {
        let known: Vec<&str> = ErrorCode::ALL.iter().map(|code| code.as_str()).collect();
        let message = format!("\"{text}\" is not an error code");

        Error::new(ErrorCode::ValidationFailed, message).with("codes", known.join(", "))
    })
}

pub(crate) fn schema(context: &Context) -> Result<(), Failure> {
    let document: Value = serde_json::from_str(SCHEMA).map_err(Error::internal)?;

    context.printer.document(&document, |_| SCHEMA.to_owned())
}

pub(crate) fn completion(context: &Context, shell: Shell) -> Result<(), Failure> {
    let script = completion::script(shell)?;
    let document = json!({"shell": shell.to_string(), "script": script});
    context.printer.document(&document, |_| script.clone())
}

/// Writes one manual page per command, for packaging.
#[cfg(target_os = "linux")]
pub(crate) fn man_pages(context: &Context, directory: &Path) -> Result<(), Failure> {
    let failed = |error| exit::file("write manual pages in", directory, &error);
    clap_mangen::generate_to(Cli::command(), directory).map_err(failed)?;
    clap_mangen::generate_to(context.ports.daemon().command(), directory).map_err(failed)
}

pub(crate) fn version(context: &Context) -> Result<(), Failure> {
    let version = env!("CARGO_PKG_VERSION");
    let document = json!({"version": version});
    context.printer.document(&document, |_| {
        go_output::either(format!("jaco {version}\n"), format!("{version}\n"))
    })
}
