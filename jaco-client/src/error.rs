//! The error of a call.

use jaco_core::error::Error;

/// The reason why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The daemon rejected the call with one of JACO's error codes.
    #[error(transparent)]
    Refused(#[from] Error),
    /// No daemon could be reached.
    #[error("cannot reach {target}: {reason}")]
    Unreachable { target: String, reason: String },
    /// Only this daemon failed, and a retry will go to another one. Retried writes are
    /// deduplicated.
    #[error(transparent)]
    RetryOnOtherNode(Box<CallError>),
}
