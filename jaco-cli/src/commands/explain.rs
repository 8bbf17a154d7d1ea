//! Commands that need no daemon: `explain`, `completion`, `man-pages` and `version`.

use std::path::Path;

use clap::CommandFactory;
use clap_complete::Shell;
use jaco_core::error::{Error, ErrorCode};
use serde_json::json;

use crate::{Cli, Context, Failure, completion, exit, go_output};

pub(crate) fn explain(context: &Context, code: &str) -> Result<(), Failure> {
    let Some(code) = ErrorCode::parse(code) else {
        let known: Vec<&str> = ErrorCode::ALL.iter().map(|code| code.as_str()).collect();
        let message = format!("\"{code}\" is not an error code");
        let error = Error::new(ErrorCode::ValidationFailed, message);
        return Err(error.with("codes", known.join(", ")).into());
    };
    let document = json!({"code": code, "hint": code.hint(), "page": code.page()});
    context
        .printer
        .document(&document, |_| code.page().to_owned())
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
