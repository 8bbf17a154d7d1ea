//! Backups of the cluster's state (spec 11, Backup and restore).
//!
//! Invariant (`tests/recover_props.rs`): a restored cluster has one member, which is new, and every
//! deployment is at the revision at which it was.

pub mod destination;
pub mod job;
pub mod schedule;

use serde::{Deserialize, Serialize};

use super::apply::{replace_members, revoke_all_tokens};
use super::command::NewNode;
use super::state::{ClusterState, STATE_FORMAT};
use crate::error::{Error, ErrorCode};
use crate::id::{ClusterId, Identity, MemberId};
use crate::time::Timestamp;

/// Terms by which a restored cluster is ahead of the backup: what members of the former cluster
/// still say is then out of date.
pub const TERMS_AHEAD: u64 = 1000;

/// What a backup says of itself, for people too: it is not sealed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupMeta {
    /// [`STATE_FORMAT`] of the state in it.
    pub format: u32,
    /// The version of JACO that made it.
    pub version: String,
    pub cluster_id: ClusterId,
    /// The cluster's name.
    pub cluster: String,
    /// The last log entry that is in it.
    pub index: u64,
    pub term: u64,
    pub taken_at: Timestamp,
}

impl BackupMeta {
    /// Describes a backup of this state.
    ///
    /// # Errors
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

    /// Refuses a backup that only another version understands.
    ///
    /// # Errors
    /// `backup_invalid`.
    pub fn check_format(&self) -> Result<(), Error> {
        if self.format == STATE_FORMAT {
            return Ok(());
        }
        let version = &self.version;
        let message =
            format!("the backup was made by JACO {version}: restore it with that version");
        Err(Error::new(ErrorCode::BackupInvalid, message))
    }
}

/// The state of a backup as that of a cluster whose only member is this new node. Its schedule of
/// backups has ended, and later ones have other names: the former cluster may still live, as in a
/// drill, and both would remove each other's.
///
/// # Errors
/// `config_invalid` when the mesh's pool has no address for it.
pub fn restored(
    state: &ClusterState,
    node: &NewNode,
    at: Timestamp,
) -> Result<(ClusterState, MemberId), Error> {
    let mut state = state.clone();
    state.index += 1;
    state.clock = state.clock.max(at);
    state.backup_schedule = None;
    state.restored_at = Some(state.clock);
    let member = replace_members(&mut state, node)?;
    Ok((state, member))
}

/// Returns the names of the tokens that work in a restored state, sorted. They include those that
/// were revoked after the backup.
pub fn active_tokens(state: &ClusterState) -> Vec<Identity> {
    let active = state.tokens.values().filter(|it| it.is_active(state.clock));
    let mut names: Vec<Identity> = active.map(|token| token.identity.clone()).collect();
    names.sort();
    names
}

/// Returns a restored state in which no operator token or join token works.
pub fn without_tokens(mut state: ClusterState) -> ClusterState {
    revoke_all_tokens(&mut state);
    state
}
