//! Records the state of a volume's archived write-ahead log.

use std::fmt::Display;

use super::copy_records::{change, outdated, shortened};
use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::deployment::Phase;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::cluster::volumes::VolumeId;
use crate::cluster::wal_archive::{WalArchive, WalEvent, WalStall, WalStart};
use crate::error::Error;
use crate::id::Identity;
use crate::time::Timestamp;

/// Applies an event of the node in `id`.
pub(super) fn apply(
    state: &mut ClusterState,
    id: &VolumeId,
    event: &WalEvent,
) -> Result<(), Error> {
    if !state.holds(&id.deployment, &id.volume, &id.node) {
        return Err(outdated());
    }
    let known = state.volume_copies.record(&id.deployment, &id.volume);
    let mut archive = known.map(|known| known.wal.clone()).unwrap_or_default();

    match event {
        WalEvent::Began(start) => begin(state, id, &mut archive, start)?,
        WalEvent::Stalled(stall) => {
            // A daemon that has restarted knows only of its own attempts.
            let since = archive.stall.map_or(stall.since, |first| first.since);
            let reason = shortened(&stall.reason);
            archive.stall = Some(WalStall { since, reason });
        }
        WalEvent::Broken(stall) => {
            open_gap(state, id, &mut archive, stall.since);
            archive.stream = None;
            archive.stall = Some(WalStall {
                since: archive.gap_since.unwrap_or(stall.since),
                reason: shortened(&stall.reason),
            });
        }
        WalEvent::CaughtUp => archive.stall = None,
        WalEvent::Trimmed(at) => archive.since = archive.since.map(|since| since.max(*at)),
        WalEvent::Tested(failure) => archive.test_failure = failure.as_deref().map(shortened),
        WalEvent::Unsupported => archive = WalArchive::default(),
    }

    change(state, &id.deployment, &id.volume, |record| {
        record.wal = archive;
    });
    Ok(())
}

fn begin(
    state: &mut ClusterState,
    id: &VolumeId,
    archive: &mut WalArchive,
    start: &WalStart,
) -> Result<(), Error> {
    let stream = &start.stream;

    // A restore retires the replica, whose stream is then that of the replaced data.
    let source = state
        .deployment(&id.deployment)?
        .replicas
        .get(&start.replica);
    if source.is_none_or(|source| source.phase != Phase::Active) {
        return Err(outdated());
    }
    if archive.stream.as_ref() == Some(stream) {
        return Ok(());
    }

    archive.stream = Some(stream.clone());
    archive.stall = None;
    open_gap(
        state,
        id,
        archive,
        start.previous_end.unwrap_or(stream.began_at),
    );

    // After a restore, the earlier backups are not those of the current data either.
    let record = state.volume_copies.record(&id.deployment, &id.volume);
    if record.is_some_and(|record| record.backup.is_some()) {
        archive.gap_since.get_or_insert(stream.began_at);
    }
    Ok(())
}

/// Closes the window at `end`, if it is open.
fn open_gap(state: &mut ClusterState, id: &VolumeId, archive: &mut WalArchive, end: Timestamp) {
    if archive.since.take().is_none() {
        return;
    }
    archive.gap_since = Some(end);

    let outcome = format!("the write-ahead log has a gap from {end} until the next backup");
    let payload: &[(&str, &dyn Display)] = &[
        ("deployment", &id.deployment),
        ("volumes", &id.volume),
        ("outcome", &outcome),
    ];
    record(state, &Identity::system(), EventType::VolumeBackup, payload);
}

/// Opens the window with a backup of the current stream. Any other backup closes it, since a
/// restore begins with the newest one.
pub(super) fn after_backup(archive: &mut WalArchive, backup: &VolumeSnapshot) {
    match &backup.wal {
        Some(base) if archive.stream.as_ref() == Some(&base.stream) => {
            archive.since.get_or_insert(base.sealed_at);
            archive.gap_since = None;
        }
        _ => archive.since = None,
    }
}
