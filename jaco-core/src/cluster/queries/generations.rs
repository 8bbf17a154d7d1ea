//! The generations of volumes. See `docs/adr/0052-lineage.md`.
//!
//! A volume's generation is the time of the last copy that was taken from it. Its node records that
//! in its ledger and next to the data, before the cluster records the copy. A node with an earlier
//! generation than the cluster has therefore started from an old disk.
//!
//! The cluster can go backwards too. The store gets a receipt for each backup that the cluster has
//! recorded, from which it learns again what it has forgotten.

use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::cluster::volumes::VolumeHistory;
use crate::id::{DeploymentName, NodeName};
use crate::time::Timestamp;

/// Returns the history of a volume, which is empty for a new one.
pub(crate) fn history(
    state: &ClusterState,
    deployment: &DeploymentName,
    volume: &str,
) -> VolumeHistory {
    let volume = state.volume(deployment, volume);

    volume
        .map(|volume| volume.history.clone())
        .unwrap_or_default()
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

pub(crate) fn is_marked(
    state: &ClusterState,
    deployment: &DeploymentName,
    volume: &str,
    node: &NodeName,
) -> bool {
    history(state, deployment, volume).marked_by.as_ref() == Some(node)
}

/// Returns true if data of a generation lacks the newest copy, and no operator has accepted that.
pub(crate) fn is_behind(
    state: &ClusterState,
    deployment: &DeploymentName,
    volume: &str,
    generation: Timestamp,
) -> bool {
    let newest = newest(state, deployment, volume);

    generation < newest
        && state.holders(deployment, volume).count() == 1
        && history(state, deployment, volume).adopted < Some(newest)
}

/// Returns true if the state is from before the backup in a receipt. One that knows of no backup
/// may be that of a new volume, whose schedule is on hold anyway.
pub(crate) fn is_forgotten(
    state: &ClusterState,
    deployment: &DeploymentName,
    volume: &str,
    receipt: &VolumeSnapshot,
) -> bool {
    let Some(record) = state.volume_copies.record(deployment, volume) else {
        return false;
    };
    let restored = history(state, deployment, volume).restored;

    record
        .backup
        .as_ref()
        .is_some_and(|known| known.at < receipt.at)
        && restored.is_none_or(|(_, at)| at < receipt.at)
        && state.own_history()(receipt)
}
