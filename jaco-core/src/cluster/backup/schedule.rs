//! The backup schedule and its results. See `docs/operations/backups.md`.
//!
//! All times use the state's clock, which follows the leader, so clock skew on a member does not
//! affect how many backups it takes.

use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::destination::Destination;
use crate::backoff::Backoff;
use crate::error::{Error, ErrorCode};
use crate::id::{Identity, NodeName};
use crate::manifest::schedule;
use crate::time::Timestamp;

/// Minimum time between two backups.
const MIN_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Number of cron occurrences checked against [`MIN_INTERVAL`]; more than fit in two hours.
const MIN_INTERVAL_CHECKED_RUNS: usize = 150;
/// Maximum time between two backups.
const MAX_INTERVAL: Duration = Duration::from_secs(366 * 86_400);
/// Maximum number of backups that can be retained.
const MAX_KEPT: u32 = 1_000;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(20), MAX_RETRY_AFTER);
/// Maximum delay before a failed backup is retried.
pub(super) const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);
/// A record further than this in the future was written by a leader with a wrong clock.
const MAX_FUTURE_RECORD: Duration = Duration::from_secs(3_600);
/// The destination, frequency and retention of backups, as set by an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPlan {
    pub destination: Destination,
    pub rhythm: Recurrence,
    /// Number of backups to keep: per member, or in total for a shared destination.
    pub keep: u32,
}

/// The times at which backups are due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Recurrence {
    /// A fixed interval in seconds.
    Every(u64),
    /// A five-field cron expression, in UTC.
    Cron(String),
}

/// The backup schedule of a cluster and its latest results.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSchedule {
    pub plan: BackupPlan,
    /// The time at which the schedule was set. Also distinguishes it from earlier schedules.
    pub set_at: Timestamp,
    pub by: Identity,
    /// The latest results of each member.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub members: OrdMap<NodeName, BackupAttempts>,
}

/// The latest backup results of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAttempts {
    /// The newest successful backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<SavedBackup>,
    /// The failure of the latest attempt, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<BackupFailure>,
}

/// A backup that was read back and passed a test restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedBackup {
    pub name: String,
    pub bytes: u64,
    /// The clock of the backed-up state.
    pub at: Timestamp,
    /// The error from removing expired backups, if that failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub surplus: Option<String>,
}

/// A failure to take a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFailure {
    pub reason: String,
    /// The number of consecutive failures.
    pub attempts: u32,
    pub next_attempt_at: Timestamp,
    /// True if a standby copy was damaged on its node, and is being sent again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damage: bool,
}

/// A change to the backup schedule, or the result of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupStep {
    /// Sets the schedule. The first backups are due immediately.
    Set(BackupPlan),
    /// Removes the schedule. Existing backups are kept.
    End,
    /// Records the result of a scheduled backup on a member.
    Done {
        node: NodeName,
        /// The `set_at` of the schedule that the backup belongs to.
        of: Timestamp,
        outcome: Result<SavedBackup, String>,
    },
}

impl BackupPlan {
    /// Validates the interval, retention count and destination.
    ///
    /// # Errors
    ///
    /// `validation_failed`.
    pub fn check(&self) -> Result<(), Error> {
        let refused = |field: &str, message: String| {
            Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
        };
        match &self.rhythm {
            Recurrence::Every(seconds) => {
                let interval = Duration::from_secs(*seconds);
                if interval < MIN_INTERVAL || interval > MAX_INTERVAL {
                    let message = "backup interval must be between 10 minutes and 366 days";
                    return refused("every", message.to_owned());
                }
            }
            Recurrence::Cron(cron) => {
                if let Err(error) = schedule::check(cron) {
                    return refused("cron", error.to_string());
                }
                if fires_too_often(cron) {
                    let message = format!("{cron:?} fires more often than every 10 minutes");
                    return refused("cron", message);
                }
            }
        }
        if self.keep == 0 || self.keep > MAX_KEPT {
            let message = format!("number of backups to keep must be between 1 and {MAX_KEPT}");
            return refused("keep", message);
        }
        if let Err(error) = self.destination.check() {
            return refused("destination", error.to_string());
        }
        Ok(())
    }
}

/// Returns true if a cron expression fires twice within [`MIN_INTERVAL`]. Its minute and hour
/// patterns repeat daily, so checking the first occurrences is enough.
fn fires_too_often(cron: &str) -> bool {
    let mut last: Option<Timestamp> = None;
    for _ in 0..MIN_INTERVAL_CHECKED_RUNS {
        let Some(next) = schedule::next(cron, "UTC", last.unwrap_or_default()) else {
            return false;
        };
        if last.is_some_and(|last| next.since(last) < MIN_INTERVAL) {
            return true;
        }
        last = Some(next);
    }
    false
}

impl Recurrence {
    /// Returns the first time after `after` at which a backup is due. Intervals are aligned to
    /// `set_at`, so delays do not accumulate.
    fn next(&self, set_at: Timestamp, after: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Every(seconds) => {
                let interval = seconds.checked_mul(1_000).filter(|it| *it > 0)?;
                let passed = (after.0 % interval + interval - set_at.0 % interval) % interval;
                Some(after + Duration::from_millis(interval - passed))
            }
            Self::Cron(cron) => schedule::next(cron, "UTC", after),
        }
    }
}

impl BackupSchedule {
    /// Returns the time of a member's next backup, given the time of its last one.
    pub fn next(&self, last: Option<Timestamp>, now: Timestamp) -> Option<Timestamp> {
        match last {
            Some(last) if last.since(now) <= MAX_FUTURE_RECORD => {
                self.plan.rhythm.next(self.set_at, last)
            }
            _ => Some(now),
        }
    }

    /// Returns true if at least one scheduled backup has been missed entirely since `last`.
    pub fn is_overdue(&self, last: Timestamp, now: Timestamp) -> bool {
        let since = last.max(self.set_at).min(now);
        let rhythm = &self.plan.rhythm;
        let due = rhythm.next(self.set_at, since);
        let left_out = due.and_then(|due| rhythm.next(self.set_at, due));
        left_out.is_some_and(|at| at <= now)
    }
}

impl BackupAttempts {
    pub(super) fn taken_at(&self) -> Option<Timestamp> {
        self.last.as_ref().map(|last| last.at)
    }

    /// Records the result of an attempt.
    pub(crate) fn record(&mut self, outcome: &Result<SavedBackup, String>, now: Timestamp) {
        match outcome {
            Ok(saved) => {
                self.last = Some(saved.clone());
                self.failure = None;
            }
            Err(reason) => {
                let attempts = self.failure.as_ref().map_or(0, |it| it.attempts) + 1;
                self.failure = Some(BackupFailure {
                    reason: reason.clone(),
                    attempts,
                    next_attempt_at: now + BACKOFF.delay(attempts),
                    is_damage: false,
                });
            }
        }
    }
}
