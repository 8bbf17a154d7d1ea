//! How a command ends other than well.

use std::fmt;

use jaco_core::error::{Error, ErrorCode, Report};
use serde_json::{Value, json};

/// What to do when no daemon answers.
pub(super) const NO_DAEMON: &str = "check that jacod is running: `systemctl status jaco`";

/// The exit code of a shell's command that Ctrl-C ends.
pub(super) const INTERRUPTED: u8 = 130;

/// Why a command failed, and so its exit code (spec 09).
#[derive(Debug)]
pub enum Failure {
    /// Refused or failed.
    Error(Error),
    /// The manifests break their schema; already told.
    Manifests(Report),
    /// No daemon answers.
    Unreachable(String),
    /// `--wait` ended without convergence.
    NotConverged(String),
    /// Already told, or nothing more to say.
    Silent(u8),
}

impl Failure {
    /// The process's exit code.
    pub fn exit_code(&self) -> u8 {
        match self {
            Failure::Error(error) => error.code.exit_code(),
            Failure::Manifests(_) => 1,
            Failure::Unreachable(_) => 3,
            Failure::NotConverged(_) => 4,
            Failure::Silent(code) => *code,
        }
    }

    /// What `-o json` and the console show of it. Only a cluster gives codes: where none answers,
    /// there is none.
    pub(super) fn document(&self) -> Value {
        match self {
            Failure::Error(error) => error.document(),
            Failure::Unreachable(reason) => json!({"message": reason, "hint": NO_DAEMON}),
            other => json!({"message": other.to_string()}),
        }
    }
}

/// One line, for what goes on all the same.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Error(error) => error.fmt(f),
            Failure::Unreachable(reason) | Failure::NotConverged(reason) => f.write_str(reason),
            Failure::Manifests(_) | Failure::Silent(_) => f.write_str("it failed"),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Error(error)
    }
}

/// A file that cannot be read or written.
pub(super) fn file(what: &str, path: &std::path::Path, error: &std::io::Error) -> Failure {
    let message = format!("{what} {}: {error}", path.display());
    let error = Error::new(ErrorCode::ValidationFailed, message).with("file", path.display());
    Failure::Error(error)
}

/// Returns the error of a command that works on the files of a node.
#[cfg(not(target_os = "linux"))]
pub(super) fn needs_node() -> Failure {
    let message = "this command works on the files of a Linux host; run it on a node";
    Error::new(ErrorCode::ValidationFailed, message).into()
}
