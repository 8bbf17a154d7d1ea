//! The commands with which an operator steers an update.

use serde::{Deserialize, Serialize};

use super::restore_options::RestoreOptions;

/// An operator's decision about an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateAction {
    /// Continues all rollouts beyond their canaries.
    Promote,
    /// Stops the hooks, and returns to the last healthy revision. Accepts half-restored data.
    Abort,
    /// Restores this revision, and the data that was saved when it was replaced.
    RollBackData(u64, RestoreOptions),
    /// Promotes only if this revision is the current one.
    PromoteRevision(u64),
    /// Returns to the release of revision `to`, if `from` is still current. Keeps scales and stops.
    RollBackRelease { from: u64, to: u64 },
}
