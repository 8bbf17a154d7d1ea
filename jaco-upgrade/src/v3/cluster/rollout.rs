use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::replica::Cause;
use crate::v3::time::Timestamp;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    pub from: u64,
    pub status: RolloutStatus,
    pub started_at: Timestamp,
    pub restarts: bool,
    pub is_rollback: bool,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub silent_ports: BTreeSet<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutStatus {
    InProgress,
    Completed,
    Paused,
    RolledBack,
    Aborted,
}

impl Rollout {
    pub(crate) fn is_open(&self) -> bool {
        matches!(
            self.status,
            RolloutStatus::InProgress | RolloutStatus::Paused
        )
    }

    pub fn is_moving(&self) -> bool {
        self.status == RolloutStatus::InProgress
    }

    pub(crate) fn is_update(&self) -> bool {
        !self.restarts && !self.is_rollback
    }
}
