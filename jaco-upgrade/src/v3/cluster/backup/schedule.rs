use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::destination::Destination;
use crate::v3::backoff::Backoff;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{Identity, NodeName};
use crate::v3::manifest::schedule;
use crate::v3::time::Timestamp;

const MIN_INTERVAL: Duration = Duration::from_secs(10 * 60);
const MIN_INTERVAL_CHECKED_RUNS: usize = 150;
const MAX_INTERVAL: Duration = Duration::from_secs(366 * 86_400);
const MAX_KEPT: u32 = 1_000;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(20), MAX_RETRY_AFTER);
pub(super) const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPlan {
    pub destination: Destination,
    pub rhythm: Recurrence,
    pub keep: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Recurrence {
    Every(u64),
    Cron(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSchedule {
    pub plan: BackupPlan,
    pub set_at: Timestamp,
    pub by: Identity,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub members: OrdMap<NodeName, BackupAttempts>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAttempts {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<SavedBackup>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<BackupFailure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedBackup {
    pub name: String,
    pub bytes: u64,
    pub at: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub surplus: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFailure {
    pub reason: String,
    pub attempts: u32,
    pub next_attempt_at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupStep {
    Set(BackupPlan),
    End,
    Done {
        node: NodeName,
        of: Timestamp,
        outcome: Result<SavedBackup, String>,
    },
}

impl BackupPlan {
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

impl BackupAttempts {
    pub(in crate::v3::cluster) fn record(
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
