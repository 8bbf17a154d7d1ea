//! Refuses or reports a restore whose write-ahead log does not reach the requested time.

use std::collections::BTreeMap;
use std::time::Duration;

use super::due;
use crate::cluster::ClusterState;
use crate::cluster::queries::lost_volumes::display_key;
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::error::Error;
use crate::id::DeploymentName;
use crate::notice::Notice;
use crate::time::Timestamp;
use crate::volumes::snapshots::SnapshotChoice;

/// Maximum age of the last piece of an idle database.
const IDLE_AGE: Duration = Duration::from_secs(90);

/// The Docker name of a volume, and the data that it is to get.
type ChosenData<'a> = (&'a String, &'a VolumeSnapshot);

/// Checks that the data has all commits up to a time within `backup.wal`. Before that window, a
/// time only selects a backup.
///
/// # Errors
///
/// `validation_failed`, with the time that works.
pub(crate) fn check(
    state: &ClusterState,
    name: &DeploymentName,
    (volume, data): ChosenData<'_>,
    choice: &SnapshotChoice,
) -> Result<(), Error> {
    let spec = state
        .deployments
        .get(name)
        .map(|deployment| deployment.spec());

    if let Some(spec) = spec
        && let Some(wanted) = missed_time(state, name, (volume, data), choice)
        && let key = display_key(spec, volume)
        && let Some(window) = state.wal_window(spec, key)
        && state.clock <= wanted + window
    {
        let reached = data.at;
        let message = format!(
            "the store's log of {name}/{key} ends at {reached}, so later commits may be missing; \
             to restore without them, pass `--at {reached}`"
        );
        return Err(Error::invalid("at", message));
    }
    Ok(())
}

/// Returns what an operator should know about the replays of a restore.
pub(crate) fn notices(
    state: &ClusterState,
    name: &DeploymentName,
    snapshots: &BTreeMap<String, VolumeSnapshot>,
    choice: &SnapshotChoice,
) -> Vec<Notice> {
    let mut notices = Vec::new();

    for (volume, data) in snapshots {
        let key = state
            .volume(name, volume)
            .map_or(volume, |known| &known.key);

        if missed_time(state, name, (volume, data), choice).is_some() {
            notices.push(Notice::WalMissing {
                volume: key.clone(),
                at: data.at,
            });
        }
        notices.extend(data.replay.as_ref().map(|replay| Notice::OtherFilesOlder {
            volume: key.clone(),
            at: replay.base_at,
        }));
    }
    notices
}

/// Returns the requested time if the data may lack a commit from before it.
fn missed_time(
    state: &ClusterState,
    name: &DeploymentName,
    (volume, data): ChosenData<'_>,
    choice: &SnapshotChoice,
) -> Option<Timestamp> {
    let SnapshotChoice::At(wanted) = *choice else {
        return None;
    };
    let base = data.wal.as_ref()?;

    // A server whose log is being archived has committed nothing since its last piece.
    let is_idle = || {
        let archive = &state.volume_copies.record(name, volume)?.wal;
        let node = state.volume(name, volume)?.home()?;
        let mut tasks = due(state, node).into_iter();

        Some(
            data.replay.as_ref()?.is_at_end
                && archive.is_current()
                && archive.stream.as_ref() == Some(&base.stream)
                && wanted.min(state.clock) <= data.at + IDLE_AGE
                && !state.is_lost(node)
                && tasks.any(|task| task.volume.0 == *name && task.volume.1 == *volume),
        )
    };

    (data.at.max(base.sealed_at) < wanted && is_idle() != Some(true)).then_some(wanted)
}
