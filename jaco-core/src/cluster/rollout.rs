//! Rollouts, one per changed service. They are replicated so that a new leader can resume them.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::replica::{Cause, Replica};
use crate::time::Timestamp;

/// The update of one service from one spec to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The last healthy revision before the rollout, to which a rollback returns, or zero if none.
    pub from: u64,
    pub status: RolloutStatus,
    /// The start time. Replicas placed since then belong to the rollout.
    pub started_at: Timestamp,
    /// True if all replicas placed before the start are replaced, even if unchanged.
    pub restarts: bool,
    /// True if the replacements of a restart start the same containers again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_containers: bool,
    /// True if this rollout reverts a failed one. It is never rolled back itself.
    pub is_rollback: bool,
    /// Ports that already had no listener before the rollout. They do not block any step.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub silent_ports: BTreeSet<u16>,
    /// True if the service was running when its update began. A new replica that exits has then
    /// failed, even with code 0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_running: bool,
    /// The reason why the rollout is paused, or why the previous one was rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
}

/// The status of a rollout. See `docs/reference/states.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RolloutStatus {
    InProgress,
    Completed,
    Paused,
    RolledBack,
    Aborted,
}

impl Rollout {
    /// Returns true while it is in progress or paused.
    pub(crate) fn is_open(&self) -> bool {
        matches!(
            self.status,
            RolloutStatus::InProgress | RolloutStatus::Paused
        )
    }

    /// Returns true while the rollout is in progress.
    pub fn is_moving(&self) -> bool {
        self.status == RolloutStatus::InProgress
    }

    /// Returns true if it brings a new version, and so can be rolled back.
    pub(crate) fn is_update(&self) -> bool {
        !self.restarts && !self.is_rollback
    }

    /// Returns true if a restart must replace `replica` even though its spec is current.
    pub fn renews(&self, replica: &Replica) -> bool {
        self.restarts && self.is_moving() && replica.placed_at < self.started_at
    }
}
