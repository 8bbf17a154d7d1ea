//! Protects the group from a member whose log has gone backwards. See `docs/adr/0052-lineage.md`.
//!
//! openraft assumes that a member never loses an entry or a vote. It would let a leader from an old
//! disk replace entries that a follower has applied, and both would continue with different states.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use jaco_core::id::MemberId;
use jaco_core::members::fork::{ClusterFork, skipped_terms};
use jaco_core::time::Timestamp;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::{RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, StorageHelper};

use super::log_store::LogStore;
use super::state_machine::StateMachine;
use super::types::{LogId, RaftEntry, Types, Vote};

const FORK_FILE: &str = "fork.json";
/// The number of entries in which the time of the last command is looked for.
const SEARCHED_ENTRIES: u64 = 64;

/// The fork that this member has found, in memory and on disk.
pub(super) struct ForkMarker {
    path: PathBuf,
    fork: OnceLock<ClusterFork>,
}

impl ForkMarker {
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let path = dir.join(FORK_FILE);
        let fork = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => OnceLock::new(),
            json => serde_json::from_slice::<ClusterFork>(&json?)?.into(),
        };

        Ok(Self { path, fork })
    }

    pub(super) fn get(&self) -> Option<&ClusterFork> {
        self.fork.get()
    }

    /// Records the first fork.
    pub(super) fn set(&self, fork: &ClusterFork) {
        if self.fork.set(fork.clone()).is_err() {
            return;
        }

        tracing::error!(
            subsystem = "raft",
            advice = fork.advice(),
            "{}",
            fork.problem()
        );
        if let Err(error) = self.save(fork) {
            tracing::error!(subsystem = "raft", %error, "failed to record the fork");
        }
    }

    pub(super) fn clear(self) -> io::Result<()> {
        self.get().map_or(Ok(()), |_| fs::remove_file(&self.path))
    }

    fn save(&self, fork: &ClusterFork) -> io::Result<()> {
        let partial = self.path.with_extension("partial");
        let mut file = File::create(&partial)?;
        file.write_all(&serde_json::to_vec(fork)?)?;
        file.sync_all()?;

        fs::rename(&partial, &self.path)?;
        File::open(self.path.with_file_name(""))?.sync_all()
    }
}

/// The place of a starting member in its group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum GroupRole {
    OnlyMember,
    /// It can elect itself, so no vote shows that its log is the newest.
    OnlyVoter,
    Peer,
}

/// Returns the member's role, and moves an only voter to a term that it cannot have used.
pub(super) async fn prepare_start(
    log: &mut LogStore,
    machine: &mut StateMachine,
    member: MemberId,
    now: Timestamp,
) -> io::Result<GroupRole> {
    let stored = StorageHelper::new(log, machine)
        .get_membership()
        .await
        .map_err(io::Error::other)?;
    let group = stored.effective();
    if !group.voter_ids().eq([member]) {
        return Ok(GroupRole::Peer);
    }
    if group.nodes().count() == 1 {
        return Ok(GroupRole::OnlyMember);
    }

    let last = log
        .get_log_state()
        .await?
        .last_log_id
        .map_or(0, |id| id.index());
    let entries = log
        .try_get_log_entries(last.saturating_sub(SEARCHED_ENTRIES)..)
        .await?;
    let last_at = entries
        .iter()
        .rev()
        .find_map(time_of)
        .unwrap_or(machine.subscribe().borrow().clock);

    let term = log.read_vote().await?.map_or(0, |vote| vote.leader_id.term);
    log.save_vote(&Vote::new(term + skipped_terms(last_at, now), member))
        .await?;
    Ok(GroupRole::OnlyVoter)
}

/// Returns true if a log with the entry `theirs` cannot have the entry `applied`, since terms and
/// indexes only rise together.
pub(super) fn excludes(theirs: LogId, applied: LogId) -> bool {
    theirs != applied
        && (theirs.index() == applied.index()
            || (theirs.index() < applied.index()) != (theirs < applied))
}

/// Returns true if a leader's log differs from the entries that this member has applied.
pub(super) async fn contradicts(
    request: &AppendEntriesRequest<Types>,
    applied: LogId,
    log: &LogStore,
) -> io::Result<bool> {
    let previous = request.prev_log_id.map(|id| (id, None));
    let entries = request
        .entries
        .iter()
        .map(|entry| (entry.log_id, time_of(entry)));

    for (id, at) in Vec::from_iter(previous.into_iter().chain(entries)) {
        if excludes(id, applied) {
            return Ok(true);
        }
        if id.index() > applied.index() || id == applied && at.is_none() {
            continue;
        }

        // A leader that resumes from a snapshot of its memory repeats IDs, but not times.
        let own = log
            .clone()
            .try_get_log_entries(id.index()..=id.index())
            .await?;
        if own
            .iter()
            .any(|own| own.log_id != id || at.is_some() && at != time_of(own))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn time_of(entry: &RaftEntry) -> Option<Timestamp> {
    match &entry.payload {
        EntryPayload::Normal(record) => record.time(),
        _ => None,
    }
}
