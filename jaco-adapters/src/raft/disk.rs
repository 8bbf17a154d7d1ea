//! A member's raft storage on disk.

use std::path::PathBuf;

use super::log_store::LogStore;
use super::state_machine::SnapshotDisk;

/// Name of the log file in a member's raft directory.
pub(super) const LOG_FILE: &str = "log.redb";

/// The log and the snapshots.
#[derive(Clone)]
pub(super) struct RaftStorage {
    pub(super) log: LogStore,
    pub(super) file: PathBuf,
    pub(super) snapshots: SnapshotDisk,
}

/// The reason why the replicated log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot open the raft log in {dir}: {reason}")]
    Log { dir: String, reason: String },
    #[error("cannot start consensus: {0}")]
    Start(String),
}
