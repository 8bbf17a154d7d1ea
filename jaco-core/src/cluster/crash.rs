//! The crashes of a replica, and when they form a loop.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// Number of crashes kept per replica.
pub(crate) const KEPT_CRASHES: usize = 5;
/// Minimum number of crashes in a loop.
const LOOP_CRASHES: usize = 3;
/// Maximum time from the first crash of a loop to the last.
const MAX_LOOP_SPAN: Duration = Duration::from_secs(30 * 60);
/// Minimum time from the first crash of a loop to the last. A service that fails a few times while
/// its database starts stays below it.
const MIN_LOOP_SPAN: Duration = Duration::from_secs(20);
/// Minimum time without a crash after which a loop has ended.
const LOOP_ENDS_AFTER: Duration = Duration::from_secs(5 * 60);

/// A container that exited unexpectedly or became unhealthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaCrash {
    /// The time at which the node reported it.
    pub at: Timestamp,
    /// The short ID of the container, as in `jaco logs --previous`.
    pub container: String,
    pub reason: String,
    /// The exit code, unless the container was still running or its exit was not observed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// The time from the start of the container to the crash.
    pub ran_seconds: u64,
}

/// Returns the crashes that form a loop at `now`, if any do. `crashes` must be in order of time.
pub fn crash_loop(crashes: &[ReplicaCrash], now: Timestamp) -> Option<&[ReplicaCrash]> {
    let last = crashes.last()?.at;
    let first = crashes
        .iter()
        .position(|crash| last.since(crash.at) <= MAX_LOOP_SPAN)?;
    let recent = &crashes[first..];
    let span = last.since(recent[0].at);
    // Wait at least as long as the loop has lasted, or a slow one would end between two crashes.
    let is_ongoing = now.since(last) < span.max(LOOP_ENDS_AFTER);
    (recent.len() >= LOOP_CRASHES && span >= MIN_LOOP_SPAN && is_ongoing).then_some(recent)
}
