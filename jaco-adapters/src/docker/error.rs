//! Classifies failed calls to the engine.
//!
//! The engine has no error codes beyond the HTTP status, so some failures can be distinguished only
//! by their text.

use std::error::Error as StdError;

use bollard::errors::Error;
use jaco_core::ports::RuntimeError;

const NO_SPACE: &str = "no space left on device";

/// The reason why a call to the engine failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DockerFailure {
    /// The connection failed, was lost or timed out.
    Unreachable(String),
    /// The engine returned an error. The status is zero for an error inside a stream.
    Refused { status: u16, reason: String },
    /// The engine's response could not be parsed.
    Unreadable(String),
}

impl DockerFailure {
    /// Returns true if the object of the call does not exist.
    pub(super) fn is_not_found(&self) -> bool {
        matches!(self, DockerFailure::Refused { status: 404, .. })
    }

    /// Returns true for a conflict, such as a name in use or a removal in progress.
    pub(super) fn is_conflict(&self) -> bool {
        matches!(self, DockerFailure::Refused { status: 409, .. })
    }

    /// Returns true if the engine rejected the negotiated API version, for example after it was
    /// replaced.
    pub(super) fn is_version_mismatch(&self) -> bool {
        matches!(self, Self::Refused { status: 400, reason } if reason.contains("API version"))
    }

    /// Returns true if another call is already removing the container.
    pub(super) fn is_removal_in_progress(&self) -> bool {
        const TEXT: &str = "already in progress";
        matches!(self, Self::Refused { status: 409, reason } if reason.contains(TEXT))
    }

    /// Returns true if the directory of a mounted volume does not exist.
    pub(super) fn is_directory_gone(&self) -> bool {
        const TEXTS: [&str; 2] = ["symlinks from mount source", "no such file or directory"];
        let Self::Refused { reason, .. } = self else {
            return false;
        };
        TEXTS.iter().all(|text| reason.contains(*text))
    }

    /// Returns true if the engine's disk is full.
    pub(super) fn is_disk_full(&self) -> bool {
        matches!(self, Self::Refused { reason, .. } if reason.contains(NO_SPACE))
    }
}

impl From<Error> for DockerFailure {
    fn from(error: Error) -> Self {
        match error {
            Error::DockerResponseServerError {
                status_code,
                message,
            } => DockerFailure::Refused {
                status: status_code,
                reason: message,
            },
            Error::DockerStreamError { error } => DockerFailure::Refused {
                status: 0,
                reason: error,
            },
            Error::JsonDataError { .. } | Error::JsonSerdeError { .. } => {
                DockerFailure::Unreadable(chain(&error))
            }
            Error::URLEncodedError { .. }
            | Error::URLParseError { .. }
            | Error::InvalidURIError { .. }
            | Error::InvalidURIPartsError { .. }
            | Error::HttpClientError { .. } => DockerFailure::Refused {
                status: 400,
                reason: chain(&error),
            },
            _ => DockerFailure::Unreachable(chain(&error)),
        }
    }
}

impl From<DockerFailure> for RuntimeError {
    fn from(failure: DockerFailure) -> Self {
        match failure {
            DockerFailure::Unreachable(reason) => RuntimeError::Unreachable(reason),
            DockerFailure::Refused { reason, .. } => RuntimeError::Refused(reason),
            DockerFailure::Unreadable(reason) => {
                RuntimeError::Refused(format!("unexpected response from Docker: {reason}"))
            }
        }
    }
}

/// Distinguishes a full disk from other refusals.
pub(super) fn detect_full_disk(error: RuntimeError) -> RuntimeError {
    match error {
        RuntimeError::Refused(reason) if reason.contains(NO_SPACE) => {
            RuntimeError::DiskFull(reason)
        }
        _ => error,
    }
}

/// Treats a not-found error as success.
pub(super) fn ignore_not_found(result: Result<(), DockerFailure>) -> Result<(), DockerFailure> {
    match result {
        Err(failure) if failure.is_not_found() => Ok(()),
        other => other,
    }
}

/// Formats an error with its causes, since bollard's own message often omits the relevant one.
fn chain(error: &dyn StdError) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(next) = cause {
        let message = next.to_string();
        if !text.contains(&message) {
            text = format!("{text}: {message}");
        }
        cause = next.source();
    }
    text
}
