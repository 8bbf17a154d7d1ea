//! Backups that the cluster takes of itself: when one is due on which member, and which older ones
//! go then (`docs/operations/backups.md`).
//!
//! Invariants (`tests/backups_props.rs`): whoever can write has a backup of each moment at which
//! one was due; one replaces an older one only after it was restored for a test; nothing but
//! backups of the same schedule is ever removed.

use std::time::Duration;

use super::destination::Destination;
use super::schedule::{BackupAttempts, BackupStep, MAX_RETRY_AFTER, SavedBackup};
use crate::cluster::command::Command;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::time::Timestamp;

/// Characters of a reason.
const MAX_REASON: usize = 300;
/// Bytes of the data directory's disk that a backup leaves alone.
const SPARE_BYTES: u64 = 64 << 20;
/// How the names of backups end.
const ENDING: &str = ".backup";
/// How the name of a file goes on that was not restored for a test yet.
pub const PARTIAL: &str = ".partial";

/// A backup that a member has to take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub destination: Destination,
    /// The name of the new backup.
    pub name: String,
    /// Of the one before; zero for the first.
    last_bytes: u64,
    /// The state's clock.
    at: Timestamp,
    node: NodeName,
    /// What the names of this schedule's backups begin with.
    prefix: String,
    keep: usize,
    of: Timestamp,
}

/// The backup that this member has to take now. One for all is taken by the member that leads.
pub fn due(state: &ClusterState, me: &NodeName, is_leader: bool) -> Option<Job> {
    let (schedule, now) = (state.backup_schedule.as_ref()?, state.clock);
    let is_shared = schedule.plan.destination.is_shared();
    let own = schedule.members.get(me);
    let last = if is_shared {
        schedule
            .members
            .values()
            .filter_map(BackupAttempts::taken_at)
            .max()
    } else {
        own.and_then(BackupAttempts::taken_at)
    };
    let failure = own.and_then(|own| own.failure.as_ref());
    let is_waiting = failure.is_some_and(|failure| {
        let wait = failure.next_attempt_at.since(now);
        // One that is longer than any wait is from a clock that was wrong.
        wait > Duration::ZERO && wait <= MAX_RETRY_AFTER
    });
    if is_waiting
        || (is_shared && !is_leader)
        || !state.nodes.contains_key(me)
        || schedule.next(last, now)? > now
    {
        return None;
    }
    let cluster: String = state
        .cluster
        .as_ref()?
        .id
        .as_str()
        .chars()
        .take(8)
        .collect();
    let restored = state
        .restored_at
        .map(|at| format!("restored-{}-", stamp(at)));
    let restored = restored.unwrap_or_default();
    let prefix = if is_shared {
        format!("jaco-{cluster}-{restored}")
    } else {
        format!("jaco-{cluster}-{restored}{me}-")
    };
    Some(Job {
        destination: schedule.plan.destination.clone(),
        last_bytes: schedule
            .members
            .values()
            .filter_map(|it| Some(it.last.as_ref()?.bytes))
            .max()
            .unwrap_or(0),
        name: format!("{prefix}{}{ENDING}", stamp(now)),
        at: now,
        node: me.clone(),
        prefix,
        keep: schedule.plan.keep as usize,
        of: schedule.set_at,
    })
}

/// `20261218T030000Z`: sorts by time, and needs no quotes anywhere.
fn stamp(at: Timestamp) -> String {
    let text = at.to_string();
    let digits = text.chars().take(19).filter(|c| !matches!(c, '-' | ':'));
    digits.chain(['Z']).collect()
}

impl Job {
    /// Bytes that have to be free in the data directory: for the backup on its way, the one that is
    /// read back and the restored state, and for the log meanwhile.
    pub fn room(&self) -> u64 {
        self.last_bytes
            .saturating_mul(3)
            .saturating_add(SPARE_BYTES)
    }

    /// Of the names at the destination, those that an attempt has left there which broke off. This
    /// is the only one.
    pub fn leftovers<'a>(&self, names: &'a [String]) -> Vec<&'a str> {
        let names = names.iter().map(String::as_str);
        let is_left = |name: &&str| {
            let whole = name.strip_suffix(PARTIAL);
            whole.is_some_and(|name| self.is_own(name))
        };
        names.filter(is_left).collect()
    }

    /// Of the names at the destination, those of backups that are too many now that the new one is
    /// there.
    pub fn surplus<'a>(&self, names: &'a [String]) -> Vec<&'a str> {
        let names = names.iter().map(String::as_str);
        let mut own: Vec<&str> = names.filter(|name| self.is_own(name)).collect();
        // One that is newer than the new one has its name from a clock that was wrong.
        own.sort_by_key(|name| (*name <= self.name.as_str(), *name));
        own.truncate(own.len().saturating_sub(self.keep));
        own
    }

    /// Whether this member gave the name to a backup.
    fn is_own(&self, name: &str) -> bool {
        let rest = name.strip_prefix(&self.prefix);
        let stamp = rest.and_then(|rest| rest.strip_suffix(ENDING));
        stamp.is_some_and(|stamp| {
            let shape = stamp
                .chars()
                .map(|c| if c.is_ascii_digit() { '0' } else { c });
            shape.eq("00000000T000000Z".chars())
        })
    }

    /// What to commit once it was taken, with its size and why older ones could not be removed; or
    /// why it was not.
    pub fn outcome(&self, taken: Result<(u64, Option<String>), String>) -> Command {
        let short = |reason: String| reason.chars().take(MAX_REASON).collect();
        Command::Backups(BackupStep::Done {
            node: self.node.clone(),
            of: self.of,
            outcome: match taken {
                Ok((bytes, surplus)) => Ok(SavedBackup {
                    name: self.name.clone(),
                    bytes,
                    at: self.at,
                    surplus: surplus.map(short),
                }),
                Err(reason) => Err(short(reason)),
            },
        })
    }
}
