//! Decides when a scheduled backup is due on a member, and which old backups to remove. See
//! `docs/operations/backups.md`.
//!
//! Invariants (`tests/cluster/backups_props.rs`): a member that can write takes every backup that
//! is due; a backup replaces an older one only after a test restore; only backups of the same
//! schedule are ever removed.

use std::time::Duration;

use super::destination::Destination;
use super::schedule::{BackupAttempts, BackupStep, MAX_RETRY_AFTER, SavedBackup};
use crate::cluster::command::Command;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::time::Timestamp;

/// Maximum length of a failure reason, in characters.
const MAX_REASON: usize = 300;
/// Disk space in the data directory that a backup must leave free.
const SPARE_BYTES: u64 = 64 << 20;
/// The file name extension of backups.
const EXTENSION: &str = ".backup";
/// The suffix of a backup that has not passed its test restore yet.
pub const PARTIAL: &str = ".partial";

/// A backup that is due on this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub destination: Destination,
    /// The name of the new backup.
    pub name: String,
    /// The size of the previous backup, or zero if there is none.
    last_bytes: u64,
    /// The state's clock when the backup became due.
    at: Timestamp,
    node: NodeName,
    /// The common name prefix of this schedule's backups.
    prefix: String,
    keep: usize,
    of: Timestamp,
}

/// Returns the backup that this member should take now. For a shared destination, only the leader
/// takes it.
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
        // A wait beyond the maximum back-off was computed with a wrong clock, so ignore it.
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
        name: format!("{prefix}{}{EXTENSION}", stamp(now)),
        at: now,
        node: me.clone(),
        prefix,
        keep: schedule.plan.keep as usize,
        of: schedule.set_at,
    })
}

/// Formats a time as `20261218T030000Z`, which sorts chronologically and needs no quoting.
fn stamp(at: Timestamp) -> String {
    let text = at.to_string();
    let digits = text.chars().take(19).filter(|c| !matches!(c, '-' | ':'));
    digits.chain(['Z']).collect()
}

impl Job {
    /// Returns the bytes that must be free in the data directory: for the new backup, the copy that
    /// is read back, the restored state, and log growth during the backup.
    pub fn room(&self) -> u64 {
        self.last_bytes
            .saturating_mul(3)
            .saturating_add(SPARE_BYTES)
    }

    /// Advances the time in the name until none of `names` has it. Two schedules that are set
    /// within one second would otherwise write the same file, and a failed test restore would
    /// remove the earlier backup.
    pub fn avoid_names(&mut self, names: &[String]) {
        let mut at = self.at;
        while names.contains(&self.name) {
            at = at + Duration::from_secs(1);
            self.name = format!("{}{}{EXTENSION}", self.prefix, stamp(at));
        }
    }

    /// Returns the incomplete files among `names`. Only one attempt runs at a time, so all of them
    /// are stale.
    pub fn partial_files<'a>(&self, names: &'a [String]) -> Vec<&'a str> {
        let names = names.iter().map(String::as_str);
        let is_left = |name: &&str| {
            let whole = name.strip_suffix(PARTIAL);
            whole.is_some_and(|name| self.is_own(name))
        };
        names.filter(is_left).collect()
    }

    /// Returns the backups among `names` that exceed the retention count, once the new one is
    /// stored.
    pub fn expired<'a>(&self, names: &'a [String]) -> Vec<&'a str> {
        let names = names.iter().map(String::as_str);
        let mut own: Vec<&str> = names.filter(|name| self.is_own(name)).collect();
        // Names later than the new backup's came from a wrong clock, so they are removed first.
        own.sort_by_key(|name| (*name <= self.name.as_str(), *name));
        own.truncate(own.len().saturating_sub(self.keep));
        own
    }

    /// Returns true if `name` is a backup of this schedule and member.
    fn is_own(&self, name: &str) -> bool {
        let rest = name.strip_prefix(&self.prefix);
        let stamp = rest.and_then(|rest| rest.strip_suffix(EXTENSION));
        stamp.is_some_and(|stamp| {
            let shape = stamp
                .chars()
                .map(|c| if c.is_ascii_digit() { '0' } else { c });
            shape.eq("00000000T000000Z".chars())
        })
    }

    /// Returns the command that records the result. On success, `taken` holds the backup's size and
    /// any error from removing old backups.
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
