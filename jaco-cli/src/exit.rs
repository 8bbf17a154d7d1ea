//! Command failures and their exit codes.

use std::fmt;

use jaco_client::CallError;
use jaco_core::error::{Error, Report};
use serde_json::{Value, json};

/// Hint for when no daemon responds.
const NO_DAEMON: &str = "check that jacod is running: `systemctl status jaco`";
/// Hint for the domain of `jaco api expose`, where the daemon is the least likely cause.
const NO_EXPOSED_API: &str = "check the domain's DNS record, any proxy in front of the nodes, and \
                              the settings of `jaco api expose`, such as --allow";

/// Conventional exit code of a command interrupted by Ctrl-C.
pub(crate) const INTERRUPTED: u8 = 130;

/// The reason why a command failed, which determines its exit code.
#[derive(Debug)]
pub enum Failure {
    /// The request was rejected or failed.
    Error(Error),
    /// The manifests are invalid. The violations have already been printed.
    Manifests(Report),
    /// No daemon could be reached.
    Unreachable(String),
    /// `--wait` ended before the deployment converged.
    NotConverged(String),
    /// An exit code with no further output.
    Silent(u8),
}

impl Failure {
    /// Returns the process exit code.
    pub fn exit_code(&self) -> u8 {
        match self {
            Failure::Error(error) => error.code.exit_code(),
            Failure::Manifests(_) => 1,
            Failure::Unreachable(_) => 3,
            Failure::NotConverged(_) => 4,
            Failure::Silent(code) => *code,
        }
    }

    /// Returns the failure as a document for `-o json` and the console. Only the cluster assigns
    /// error codes, so the document has none if the cluster is unreachable.
    pub(crate) fn document(&self) -> Value {
        match self {
            Failure::Error(error) => error.document(),
            Failure::Unreachable(reason) => {
                json!({"message": reason, "hint": unreachable_hint(reason)})
            }
            other => json!({"message": other.to_string()}),
        }
    }
}

/// Returns the hint for [`Failure::Unreachable`], whose text has the address that was tried. Only
/// that of the exposed API is such a URL.
pub(crate) fn unreachable_hint(reason: &str) -> &'static str {
    if reason.contains("https://") {
        NO_EXPOSED_API
    } else {
        NO_DAEMON
    }
}

/// Formats the failure as one line, for errors that do not end the command.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Error(error) => error.fmt(f),
            Failure::Unreachable(reason) | Failure::NotConverged(reason) => f.write_str(reason),
            Failure::Manifests(_) | Failure::Silent(_) => f.write_str("command failed"),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Error(error)
    }
}

/// Returns the error for a command that is available only on Linux nodes.
#[cfg(not(target_os = "linux"))]
pub(crate) fn needs_node() -> Failure {
    let message = "this command works on the files of a Linux host; run it on a node";
    Error::new(jaco_core::error::ErrorCode::ValidationFailed, message).into()
}

/// Returns the failure for a file operation. `what` is the verb, such as "read".
pub(crate) fn file(what: &str, path: &std::path::Path, error: &std::io::Error) -> Failure {
    jaco_client::files::file_error(what, path, error).into()
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(error) => Failure::Error(error),
            CallError::RetryOnOtherNode(error) => (*error).into(),
            unreachable => Failure::Unreachable(unreachable.to_string()),
        }
    }
}
