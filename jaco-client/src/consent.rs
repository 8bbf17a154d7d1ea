//! The commands that the user has allowed a project to run: one file for each, next to the
//! contexts. A project cannot bring its own.

use std::path::{Path, PathBuf};

use jaco_core::error::Error;
use jaco_core::hash::sha256_hex;
use jaco_core::manifest::inputs::ValueCommand;

use crate::contexts::Contexts;
use crate::files::{file_error, write_private};

/// Returns true if the user has allowed exactly this command in the directory `project`.
pub fn is_allowed(project: &Path, command: &ValueCommand) -> bool {
    record(project, command).is_file()
}

/// Stores the user's consent. The file omits the arguments, which can contain variables.
pub fn allow(project: &Path, command: &ValueCommand) -> Result<(), Error> {
    let path = record(project, command);
    let text = format!("{}\n{}\n", project.display(), command.program);

    write_private(&path, text.as_bytes()).map_err(|error| file_error("write", &path, &error))
}

fn record(project: &Path, command: &ValueCommand) -> PathBuf {
    let hash = sha256_hex(format!("{project:?} {command}").as_bytes());

    Contexts::of_user().dir.join("allowed-commands").join(hash)
}
