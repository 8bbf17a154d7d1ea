//! The generations of volumes. See `docs/adr/0052-lineage.md`.
//!
//! A volume's generation is the time of the last copy that was taken from it. Its node records that
//! on its own disk before the cluster records the copy. A node with an earlier generation than the
//! cluster has therefore started from an old disk.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use crate::id::DeploymentName;
use crate::time::Timestamp;

/// The volumes of a deployment that have gone backwards, by their Docker names.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct GenerationRecord {
    /// The volumes whose latest loss was that of their recent writes.
    pub(crate) outdated: BTreeSet<String>,
    /// The generation that an operator has given up for each volume's older data.
    pub(crate) adopted: BTreeMap<String, Timestamp>,
}

impl GenerationRecord {
    pub(crate) fn of(state: &ClusterState, deployment: &DeploymentName) -> Self {
        state.record(deployment.as_str()).unwrap_or_default()
    }
}

/// Returns the generation of a volume's newest copy, or the zero time if it has none.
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

pub(crate) fn was_outdated(
    state: &ClusterState,
    deployment: &DeploymentName,
    volume: &str,
) -> bool {
    GenerationRecord::of(state, deployment)
        .outdated
        .contains(volume)
}
