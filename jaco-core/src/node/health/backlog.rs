//! Limits for the API calls that carry manifests: `plan` and `apply`.
//!
//! A request is queued as bytes, becomes active, and then waits for a thread. Parsed manifests are
//! much larger than their text, so only active requests are parsed. Each identity is limited to a
//! share of a listener's bytes and active requests.

use crate::error::{Error, ErrorCode};

/// Maximum number of threads per daemon that parse manifests or compute plans.
pub const MAX_THREADS: usize = 2;
/// Maximum number of active requests per listener.
pub const MAX_ACTIVE: usize = 12;
/// Maximum number of active requests per identity.
pub const MAX_ACTIVE_PER_IDENTITY: usize = 4;
/// Maximum total size of pending requests per listener, in bytes.
pub const MAX_BYTES: usize = 64 << 20;
/// Maximum total size of pending requests per identity, in bytes. The largest request fits.
pub const MAX_BYTES_PER_IDENTITY: usize = 20 << 20;
/// Bytes charged for each request in addition to its body.
pub const REQUEST_OVERHEAD: usize = 32 << 10;

/// The calls to which the limits apply.
pub const MANIFEST_CALLS: [&str; 3] = ["Deploy/Apply", "Deploy/Plan", "Preview/Rehearse"];

/// Checks the pending bytes of all identities (`all`) and of the caller (`own`).
///
/// # Errors
///
/// `validation_failed`, naming the limit.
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

/// Checks the number of tunnels to the exposed API on one node, or that of their pending chunks.
///
/// # Errors
///
/// `validation_failed` if those of one identity, or of all, are too many.
pub fn check_tunnels(all: usize, own: usize) -> Result<(), Error> {
    const MAX_TUNNELS: usize = 256;
    const MAX_TUNNELS_PER_IDENTITY: usize = 64;
    if all <= MAX_TUNNELS && own <= MAX_TUNNELS_PER_IDENTITY {
        return Ok(());
    }

    let message = format!(
        "a node serves {MAX_TUNNELS} connections on this domain, and {MAX_TUNNELS_PER_IDENTITY} \
         for one token; try again later"
    );
    Err(Error::invalid("backlog", message))
}
