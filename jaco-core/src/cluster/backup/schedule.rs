//! The schedule of backups that the cluster takes of itself, and what came of them
//! (`docs/operations/backups.md`).
//!
//! Time is that of the state, which is the leader's: a member whose own clock is wrong takes
//! neither more backups nor fewer.

use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::destination::Destination;
use crate::backoff::Backoff;
use crate::error::{Error, ErrorCode};
use crate::id::{Identity, NodeName};
use crate::manifest::schedule;
use crate::time::Timestamp;

/// The shortest time between two backups.
const MIN_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Moments of a cron expression that are compared: more than it has in any two hours.
const HASTY_WITHIN: usize = 150;
/// The longest.
const MAX_INTERVAL: Duration = Duration::from_secs(366 * 86_400);
/// Backups that are kept at most.
const MAX_KEPT: u32 = 1_000;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(20), MAX_RETRY_AFTER);
/// The longest wait.
pub(super) const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);
/// A record that is further ahead of the clock is from a leader whose clock was wrong.
const WRONG_AFTER: Duration = Duration::from_secs(3_600);
/// Where, when and how many, as an operator wants it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPlan {
    pub destination: Destination,
    pub rhythm: Rhythm,
    /// Backups that are kept: of each member, or of all in a store that they share.
    pub keep: u32,
}

/// When backups are due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rhythm {
    /// Seconds from one to the next.
    Every(u64),
    /// Five fields, in UTC.
    Cron(String),
}

/// The schedule of a cluster, and what came of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSchedule {
    pub plan: BackupPlan,
    /// Also tells this schedule from those before it.
    pub set_at: Timestamp,
    pub by: Identity,
    /// What the members did last.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub members: OrdMap<NodeName, BackupAttempts>,
}

/// What a member did last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAttempts {
    /// Its newest backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<SavedBackup>,
    /// Set while the next one fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<BackupFailure>,
}

/// The former name of [`BackupAttempts`].
pub use BackupAttempts as Attempts;

/// A backup that was read back and restored for a test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedBackup {
    pub name: String,
    pub bytes: u64,
    /// The state's clock at the state that is in it.
    pub at: Timestamp,
    /// Why older ones that should be gone are still there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub surplus: Option<String>,
}

/// Why there is no newer backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFailure {
    pub reason: String,
    /// In a row.
    pub attempts: u32,
    pub next_attempt_at: Timestamp,
}

/// A change of the schedule, or what came of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupStep {
    /// Sets it. The first backups are due at once.
    Set(BackupPlan),
    /// Ends it. Backups stay where they are.
    End,
    /// What came of a backup that was due on a member.
    Done {
        node: NodeName,
        /// When the schedule was set that it was for.
        of: Timestamp,
        outcome: Result<SavedBackup, String>,
    },
}

impl BackupPlan {
    /// Refuses what cannot be carried out.
    ///
    /// # Errors
    /// `validation_failed`.
    pub fn check(&self) -> Result<(), Error> {
        let refused = |field: &str, message: String| {
            Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
        };
        match &self.rhythm {
            Rhythm::Every(seconds) => {
                let interval = Duration::from_secs(*seconds);
                if interval < MIN_INTERVAL || interval > MAX_INTERVAL {
                    let message = "backups are taken every 10 minutes to 366 days";
                    return refused("every", message.to_owned());
                }
            }
            Rhythm::Cron(cron) => {
                if let Err(error) = schedule::check(cron) {
                    return refused("cron", error.to_string());
                }
                if is_hasty(cron) {
                    let message = format!("{cron:?} comes more often than every 10 minutes");
                    return refused("cron", message);
                }
            }
        }
        if self.keep == 0 || self.keep > MAX_KEPT {
            let message = format!("1 to {MAX_KEPT} backups can be kept");
            return refused("keep", message);
        }
        if let Err(error) = self.destination.check() {
            return refused("destination", error.to_string());
        }
        Ok(())
    }
}

/// Whether a cron expression comes twice within the shortest time. Its minutes and hours show that
/// soon: a day has few hours in which it comes at all, or many.
fn is_hasty(cron: &str) -> bool {
    let mut last: Option<Timestamp> = None;
    for _ in 0..HASTY_WITHIN {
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

impl Rhythm {
    /// The first moment after `after` at which a backup is due. Every schedule has its own second
    /// of the interval, that of `set_at`, so that delays do not add up.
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
    /// When a member whose last backup is of this moment takes the next one.
    pub fn next(&self, last: Option<Timestamp>, now: Timestamp) -> Option<Timestamp> {
        match last {
            Some(last) if last.since(now) <= WRONG_AFTER => {
                self.plan.rhythm.next(self.set_at, last)
            }
            _ => Some(now),
        }
    }

    /// Whether a whole backup was left out since the last one.
    pub fn is_late(&self, last: Timestamp, now: Timestamp) -> bool {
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

    /// Notes what came of one.
    pub(in crate::cluster) fn note(
        &mut self,
        outcome: &Result<SavedBackup, String>,
        now: Timestamp,
    ) {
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
                });
            }
        }
    }
}
