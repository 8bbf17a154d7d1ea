//! The record of the store, and the steps that bring a state from it into the log.

use serde::{Deserialize, Serialize};

use super::epoch::OF_CLUSTER;
use super::node_findings::StoreConflict;
use super::state::ClusterState;
use crate::id::ClusterId;

/// The cluster's use of its store.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoreRecord {
    pub(crate) is_read_only: bool,
    /// The reason why the state or an image was not saved at the last attempt.
    pub(crate) failure: Option<String>,
    #[serde(default)]
    pub(crate) conflict: Option<StoreConflict>,
}

/// A part of the JSON of a saved state, which may be too large for one log entry.
#[derive(Serialize, Deserialize)]
pub(crate) struct ImportedPart(pub(crate) String);

/// An administrator's step with the store.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StoreStep {
    SetReadOnly(bool),
    /// Adds the part with this position. The first drops those of earlier attempts.
    AddPart(usize, String),
    /// Takes the deployments from the parts, which must have this hash. With the saved cluster's
    /// ID, it also takes over what that has left in Docker.
    Import(String, Option<ClusterId>),
}

impl StoreRecord {
    pub(crate) fn of(state: &ClusterState) -> Self {
        state.record(OF_CLUSTER).unwrap_or_default()
    }
}

impl ClusterState {
    /// Returns true if the cluster must not write to its store.
    pub fn has_read_only_store(&self) -> bool {
        self.is_drill()
            || StoreRecord::of(self).is_read_only
            || self.is_unreadable::<StoreRecord>(OF_CLUSTER)
    }
}
