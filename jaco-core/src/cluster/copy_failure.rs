//! The record of a copy that has failed and will be tried again.

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// A failure to take a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFailure {
    pub reason: String,
    /// The number of consecutive failures.
    pub attempts: u32,
    pub next_attempt_at: Timestamp,
    /// True if a standby copy was damaged on its node, and is being sent again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damage: bool,
}
