use serde::{Deserialize, Serialize};

use super::epoch::OF_CLUSTER;
use super::node_findings::StoreConflict;
use super::state::ClusterState;
use crate::v3::id::ClusterId;

#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoreRecord {
    pub(crate) is_read_only: bool,
    pub(crate) failure: Option<String>,
    #[serde(default)]
    pub(crate) conflict: Option<StoreConflict>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ImportedPart(pub(crate) String);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StoreStep {
    SetReadOnly(bool),
    AddPart(usize, String),
    Import(String, Option<ClusterId>),
}

impl StoreRecord {
    pub(crate) fn of(state: &ClusterState) -> Self {
        state.record(OF_CLUSTER).unwrap_or_default()
    }
}
