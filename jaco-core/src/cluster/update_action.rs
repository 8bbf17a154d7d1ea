//! The commands with which an operator steers an update.

use serde::{Deserialize, Serialize};

/// An operator's decision about an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateAction {
    /// Continues all rollouts beyond their canaries.
    Promote,
    /// Stops the hooks, and returns to the last healthy revision. Accepts half-restored data.
    Abort,
    /// Promotes only if this revision is the current one.
    PromoteRevision(u64),
}
