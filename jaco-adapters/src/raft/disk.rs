//! What a member keeps on its disk.

use std::path::PathBuf;

use super::log_store::LogStore;
use super::state_machine::SnapshotDisk;

/// The log's file in a member's directory.
pub(super) const LOG_FILE: &str = "log.redb";

/// The log and the snapshots.
#[derive(Clone)]
pub(super) struct RaftStorage {
    pub(super) log: LogStore,
    pub(super) file: PathBuf,
    pub(super) snapshots: SnapshotDisk,
}

/// Why the replicated log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("open the raft log in {dir}: {reason}")]
    Log { dir: String, reason: String },
    #[error("start consensus: {0}")]
    Start(String),
}
