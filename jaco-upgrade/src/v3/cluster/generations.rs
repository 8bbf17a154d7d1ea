use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use super::volume_copies::VolumeSnapshot;
use crate::v3::id::{DeploymentName, NodeName};
use crate::v3::time::Timestamp;

#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct GenerationRecord {
    pub(crate) outdated: BTreeSet<String>,
    pub(crate) adopted: BTreeMap<String, Timestamp>,
    #[serde(default)]
    pub(crate) marked: BTreeMap<String, NodeName>,
    #[serde(default)]
    pub(crate) restored: BTreeMap<String, (String, Timestamp)>,
}

impl GenerationRecord {
    pub(crate) fn of(state: &ClusterState, deployment: &DeploymentName) -> Self {
        state.record(deployment.as_str()).unwrap_or_default()
    }
}

impl ClusterState {
    pub fn has_generations(&self) -> bool {
        self.has_format_3()
    }
}

pub(crate) fn newest(state: &ClusterState, deployment: &DeploymentName, volume: &str) -> Timestamp {
    let copies = state
        .volume_copies
        .record(deployment, volume)
        .into_iter()
        .flat_map(|record| {
            let standby = record.standby.iter().map(|copy| &copy.snapshot);
            standby.chain(&record.backup)
        });

    copies.map(|snapshot| snapshot.at).max().unwrap_or_default()
}

pub(crate) fn is_forgotten(
    state: &ClusterState,
    deployment: &DeploymentName,
    volume: &str,
    receipt: &VolumeSnapshot,
) -> bool {
    let Some(record) = state.volume_copies.record(deployment, volume) else {
        return false;
    };
    let restored = GenerationRecord::of(state, deployment)
        .restored
        .remove(volume);

    record
        .backup
        .as_ref()
        .is_some_and(|known| known.at < receipt.at)
        && restored.is_none_or(|(_, at)| at < receipt.at)
        && state.own_history()(receipt)
}
