//! Record updates that copies and transfers of volumes share.

use std::time::Duration;

use crate::backoff::Backoff;
use crate::cluster::copy_failure::BackupFailure;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{CopyRecord, TransferKind};
use crate::cluster::wal_archive::WalArchive;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::DeploymentName;
use crate::time::Timestamp;

/// Standby copies and transfers are retried sooner, since data or a service depends on them.
pub(super) const URGENT_BACKOFF: Backoff =
    Backoff::new(Duration::from_secs(2), Duration::from_secs(60));
/// Maximum length of a recorded reason, in characters.
const MAX_REASON: usize = 1_000;

pub(super) fn outdated() -> Error {
    let message = "the volume has changed in the meantime; see `jaco volume status`";
    Error::new(ErrorCode::ValidationFailed, message)
        .of_kind(ErrorKind::VolumeChanged)
        .with("field", "volume")
}

pub(super) fn shortened(reason: &str) -> String {
    reason.chars().take(MAX_REASON).collect()
}

pub(super) fn failure(
    last: Option<&BackupFailure>,
    reason: &str,
    backoff: Backoff,
    now: Timestamp,
) -> BackupFailure {
    let attempts = last.map_or(0, |it| it.attempts).saturating_add(1);
    BackupFailure {
        reason: shortened(reason),
        attempts,
        next_attempt_at: now + backoff.delay(attempts),
        is_damage: false,
    }
}

/// Updates the record of a volume. Empty records are not stored.
pub(crate) fn change(
    state: &mut ClusterState,
    deployment: &DeploymentName,
    volume: &str,
    change: impl FnOnce(&mut CopyRecord),
) {
    let all = &mut state.volume_copies.records;
    let mut records = all.remove(deployment).unwrap_or_default();
    change(records.entry(volume.to_owned()).or_default());
    records.retain(|_, record| *record != CopyRecord::default());
    if !records.is_empty() {
        all.insert(deployment.clone(), records);
    }
}

/// Drops what a record has about a store that has been replaced.
pub(super) fn forget_backups(record: &mut CopyRecord) {
    (record.backup, record.tested, record.answered) = (None, None, None);
    record.wal = WalArchive::default();

    // The source of a restore counts as a backup, and lets the schedule write to its repository.
    if let Some(arrival) = &mut record.arrival
        && arrival.kind == TransferKind::Restore
    {
        arrival.data_at = None;
    }
}
