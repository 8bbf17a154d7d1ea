//! Limits for the API calls that carry manifests: `plan` and `apply`.
//!
//! A request waits as bytes, becomes active, and then takes turns on a thread. Parsed manifests are
//! much larger than their text, so only active requests have them. One identity gets only a part of
//! the bytes and of the active requests of a listener.

use crate::error::{Error, ErrorCode};

/// Threads of a daemon that parse manifests or compute plans.
pub const MAX_THREADS: usize = 2;
/// Active requests of a listener.
pub const MAX_ACTIVE: usize = 12;
/// Active requests of one identity.
pub const MAX_ACTIVE_PER_IDENTITY: usize = 4;
/// Bytes of all unanswered requests of a listener.
pub const MAX_BYTES: usize = 64 << 20;
/// Bytes of the unanswered requests of one identity.
pub const MAX_BYTES_PER_IDENTITY: usize = 16 << 20;
/// Bytes that a request counts for in addition to its body.
pub const REQUEST_OVERHEAD: usize = 32 << 10;

/// Returns true if the limits apply to a call such as `Deploy/Plan`.
pub fn carries_manifests(path: &str) -> bool {
    matches!(path, "Deploy/Apply" | "Deploy/Plan")
}

/// Checks the bytes that all identities together, and one of them, would have.
///
/// # Errors
/// `validation_failed`, which names the limit.
pub fn check(all: usize, own: usize) -> Result<(), Error> {
    let (whose, limit) = if own > MAX_BYTES_PER_IDENTITY {
        ("this caller", MAX_BYTES_PER_IDENTITY)
    } else if all > MAX_BYTES {
        ("all callers", MAX_BYTES)
    } else {
        return Ok(());
    };
    let message = format!(
        "pending plans and applies of {whose} exceed {} MiB on this node; try again later",
        limit >> 20
    );
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "backlog"))
}
