//! Reads the data of a stopped member and makes it the only member. See
//! `docs/operations/recovery.md`.
//!
//! The entire log is treated as committed, so every acknowledged entry that reached this member is
//! kept. Recovery atomically replaces the snapshot; a crash before that leaves the member
//! unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use jaco_core::cluster::{ClusterState, Command, Proposal};
use jaco_core::id::{MemberId, NodeName};
use jaco_core::log::decide;
use jaco_core::members::recover::prepare;
use jaco_core::ports::Sealer;
use jaco_core::time::Timestamp;
use openraft::Membership;
use openraft::storage::{RaftLogReader, RaftLogStorage};
use redb::Database;

use super::disk::{LOG_FILE, OpenError};
use super::lineage::ForkMarker;
use super::log_store::LogStore;
use super::state_machine::StateMachine;
use super::types::{LogId, RaftPeer, StoredMembership, Vote};

/// The log and state of a member whose daemon is not running.
pub struct StoppedMember {
    log: LogStore,
    machine: StateMachine,
    state: ClusterState,
    last: Option<LogId>,
    fork: ForkMarker,
}

impl StoppedMember {
    /// Loads the log and state in `dir` without modifying them.
    ///
    /// # Errors
    ///
    /// Fails if the log is missing, corrupt or encrypted with a different key, or if a daemon has
    /// it open.
    pub async fn open(dir: &Path, sealer: Arc<dyn Sealer>) -> Result<Self, OpenError> {
        let failed = |reason: String| OpenError::Log {
            dir: dir.display().to_string(),
            reason,
        };
        let db = Database::open(dir.join(LOG_FILE)).map_err(|error| failed(error.to_string()))?;
        let log = LogStore::new(db, Arc::clone(&sealer));
        let mut log = log.map_err(|error| failed(error.to_string()))?;
        let machine = StateMachine::open(dir, sealer);
        let mut machine = machine.map_err(|error| failed(error.to_string()))?;
        let first = machine.last_applied().map_or(0, |last| last.index() + 1);
        let entries = log.try_get_log_entries(first..).await;
        for entry in entries.map_err(|error| failed(error.to_string()))? {
            machine
                .apply_entry(entry)
                .map_err(|error| failed(error.to_string()))?;
        }
        let state = machine
            .machine()
            .verified_state()
            .map_err(|error| failed(error.to_string()))?;
        let last = machine.last_applied();
        let fork = ForkMarker::open(dir).map_err(|error| failed(error.to_string()))?;
        Ok(Self {
            log,
            machine,
            state,
            last,
            fork,
        })
    }

    /// Returns the state after applying every entry of the log.
    pub fn state(&self) -> &ClusterState {
        &self.state
    }

    /// Applies `commands` after the log and makes `member` the only member. Returns the new index.
    ///
    /// # Errors
    ///
    /// Fails on a disk error or if a command is rejected. The member is then unchanged.
    pub async fn make_only_member(
        mut self,
        member: MemberId,
        name: &NodeName,
        address: &str,
        commands: Vec<Command>,
        at: Timestamp,
    ) -> Result<u64, OpenError> {
        let failed = |reason: String| OpenError::Start(reason);
        let vote = self
            .log
            .read_vote()
            .await
            .map_err(|error| failed(error.to_string()))?;
        let voted = vote.map_or(0, |vote| vote.leader_id.term);
        let logged = self.last.map_or(0, |last| last.committed_leader_id().term);
        // Use a term higher than any that a lost member might still send.
        let term = voted.max(logged) + 1;
        let mut state = self.state;
        prepare(&mut state, name, at);
        for command in commands {
            let proposal = Proposal::trusted(&state, at, command);
            decide(&mut state, &proposal).map_err(|error| failed(error.to_string()))?;
        }
        let index = state.index;
        let position = self.last.map_or(0, |last| last.index()) + 1;
        let written = write_single_member_snapshot(
            self.log,
            self.machine,
            state,
            (term, position),
            (member, name, address),
        );
        written.await.map_err(|error| failed(error.to_string()))?;
        self.fork
            .clear()
            .map_err(|error| failed(error.to_string()))?;
        Ok(index)
    }
}

/// Initializes an empty directory with `state`, for a new cluster with a single member.
///
/// # Errors
///
/// Fails on a disk error.
pub async fn seed(
    dir: &Path,
    sealer: Arc<dyn Sealer>,
    state: ClusterState,
    term: u64,
    voter: Voter<'_>,
) -> Result<(), OpenError> {
    let failed = |reason: String| OpenError::Log {
        dir: dir.display().to_string(),
        reason,
    };
    std::fs::create_dir_all(dir).map_err(|error| failed(error.to_string()))?;
    let db = Database::create(dir.join(LOG_FILE)).map_err(|error| failed(error.to_string()))?;
    let log = LogStore::new(db, Arc::clone(&sealer));
    let log = log.map_err(|error| failed(error.to_string()))?;
    let machine = StateMachine::open(dir, sealer).map_err(|error| failed(error.to_string()))?;
    let written = write_single_member_snapshot(log, machine, state, (term, 1), voter);
    written.await.map_err(|error| failed(error.to_string()))
}

/// A member's ID, its name and the `host:port` at which others reach it.
pub type Voter<'a> = (MemberId, &'a NodeName, &'a str);

/// Writes a snapshot with this member as the only member, at a position of the raft log.
async fn write_single_member_snapshot(
    mut log: LogStore,
    machine: StateMachine,
    state: ClusterState,
    (term, index): (u64, u64),
    (member, name, address): Voter<'_>,
) -> io::Result<()> {
    let vote = Vote::new(term, member);
    let last = LogId::new(vote.leader_id, index);
    let peer = RaftPeer {
        name: name.to_string(),
        address: address.to_owned(),
    };
    let voters = vec![BTreeSet::from([member])];
    let membership = Membership::new(voters, BTreeMap::from([(member, peer)]));
    let membership = StoredMembership::new(Some(last), membership.map_err(io::Error::other)?);
    log.save_vote(&vote).await?;
    machine.replace(state, last, membership).await
}
