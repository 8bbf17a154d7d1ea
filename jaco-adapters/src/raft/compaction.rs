//! Bounds the log in bytes. openraft counts only entries, and one deploy can be as large as
//! thousands of reports.

use std::sync::{Arc, Weak};
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use tokio::sync::watch;

use super::consensus::RaftShared;
use super::state_machine::SnapshotDisk;

/// Bytes of the newest entries that stay in the log for slow followers.
const KEPT_BYTES: usize = 4 << 20;
/// Minimum growth of the log between two compactions, in bytes.
const MIN_GROWTH: u64 = 2 << 20;
/// Maximum bytes of snapshots that are written for each byte of the log.
const MAX_AMPLIFICATION: u64 = 4;
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// Compacts the log whenever it has grown enough, until raft stops.
pub(super) async fn run(
    shared: Weak<RaftShared>,
    snapshots: SnapshotDisk,
    mut states: watch::Receiver<Arc<ClusterState>>,
) {
    // The first check is due at once, since the log may have grown before this start.
    let mut due_at = 0;

    while states.changed().await.is_ok()
        && let Some(shared) = shared.upgrade()
    {
        let appended = shared.log.appended_bytes();
        if appended < due_at {
            continue;
        }

        if let Err(error) = compact(&shared).await {
            tracing::warn!(subsystem = "raft", %error, "failed to compact the log");
        }
        due_at = appended + MIN_GROWTH.max(snapshots.size() / MAX_AMPLIFICATION);
    }
}

/// Takes a snapshot, and removes the entries before the newest [`KEPT_BYTES`].
async fn compact(shared: &RaftShared) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let log = shared.log.clone();
    let search = tokio::task::spawn_blocking(move || log.index_before_last(KEPT_BYTES));
    let Some(last_removed) = search.await?? else {
        return Ok(());
    };

    // A snapshot covers only the entries that have been applied.
    let last_removed = last_removed.min(shared.progress.borrow().index);
    shared.raft.trigger().snapshot().await?;
    shared
        .raft
        .wait(Some(SNAPSHOT_TIMEOUT))
        .metrics(
            |metrics| {
                metrics
                    .snapshot
                    .is_some_and(|id| id.index() >= last_removed)
            },
            "snapshot",
        )
        .await?;

    Ok(shared.raft.trigger().purge_log(last_removed).await?)
}
