//! Backup and restore of the cluster state. See `docs/operations/backups.md`.
//!
//! Invariant (`tests/cluster/recover_props.rs`): a restored cluster has a single, new member, and
//! every deployment keeps its revision.

pub mod catalog;
pub mod conflicts;
pub mod destination;

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{ClusterId, Identity};
use crate::time::Timestamp;

/// Offset added to the raft term on restore, so that messages from members of the old cluster are
/// stale.
pub const RESTORE_TERM_OFFSET: u64 = 1000;

/// The metadata of a backup. It is stored unencrypted so that operators can read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupMeta {
    /// The state format of the backup.
    pub format: u32,
    /// The JACO version that created the backup.
    pub version: String,
    pub cluster_id: ClusterId,
    /// The name of the cluster.
    pub cluster: String,
    /// The index of the last log entry in the backup.
    pub index: u64,
    pub term: u64,
    pub taken_at: Timestamp,
}

impl BackupMeta {
    /// Creates the metadata for a backup of `state`.
    ///
    /// # Errors
    ///
    /// `cluster_uninitialized`.
    pub fn of(state: &ClusterState, term: u64, version: &str) -> Result<Self, Error> {
        let cluster = state.cluster.as_ref().ok_or_else(|| {
            let message = "this node is not part of a cluster yet";
            Error::new(ErrorCode::ClusterUninitialized, message)
        })?;
        Ok(Self {
            format: state.format,
            version: version.to_owned(),
            cluster_id: cluster.id.clone(),
            cluster: cluster.name.clone(),
            index: state.index,
            term,
            taken_at: state.clock,
        })
    }
}

/// Returns the sorted names of the active tokens in a restored state. They include tokens that were
/// revoked after the backup was taken.
pub fn active_tokens(state: &ClusterState) -> Vec<Identity> {
    let active = state.tokens.values().filter(|it| it.is_active(state.clock));
    let mut names: Vec<Identity> = active.map(|token| token.identity.clone()).collect();
    names.sort();
    names
}
