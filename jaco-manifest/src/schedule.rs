//! Cron schedules of services (`schedule` in `jaco.yaml`).

use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use jiff::civil::DateTime;
use serde::{Deserialize, Serialize};

use crate::values::time::{Timestamp, time_zone};

/// The schedule of a service. Such a service has no replicas, and gets a container for each run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// A five-field cron expression: minute, hour, day of the month, month and day of the week.
    pub cron: String,
    /// An IANA time zone name.
    pub timezone: String,
    pub concurrency: Concurrency,
    /// The time after which a run is stopped, and counts as failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Duration>,
}

/// The policy for a run that is due while an earlier one is still running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Concurrency {
    /// The new run is skipped.
    #[default]
    Forbid,
    /// The new run starts alongside the previous one.
    Allow,
    /// The earlier run is stopped.
    Replace,
}

impl Schedule {
    /// Returns the first time after `after` at which a run is due.
    ///
    /// Across daylight saving changes, a skipped time fires right after the gap, and a repeated
    /// time fires once.
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        next(&self.cron, &self.timezone, after)
    }
}

/// Returns the next occurrence of a cron expression in a time zone. See [`Schedule::next`].
pub fn next(cron: &str, timezone: &str, after: Timestamp) -> Option<Timestamp> {
    let after = after.to_jiff()?.to_zoned_datetime(time_zone(timezone)?);
    let next = parse(cron).ok()?.find_next_occurrence(&after, false);
    Timestamp::from_jiff(next.ok()?.timestamp())
}

/// The reason why a cron expression is rejected.
#[derive(Debug, thiserror::Error)]
pub enum InvalidCron {
    #[error("{cron:?} never matches a date")]
    NeverDue { cron: String },
    #[error("{cron:?} is not a schedule of five fields, such as \"30 3 * * *\": {error}")]
    Syntax {
        cron: String,
        error: croner::errors::CronError,
    },
}

/// Validates a five-field cron expression.
pub fn check(cron: &str) -> Result<(), InvalidCron> {
    match parse(cron) {
        // Reject dates that never occur, such as February 30.
        Ok(parsed)
            if parsed
                .find_next_occurrence(&DateTime::constant(1970, 1, 1, 0, 0, 0, 0), false)
                .is_err() =>
        {
            Err(InvalidCron::NeverDue {
                cron: cron.to_owned(),
            })
        }
        Ok(_) => Ok(()),
        Err(error) => Err(InvalidCron::Syntax {
            cron: cron.to_owned(),
            error,
        }),
    }
}

fn parse(cron: &str) -> Result<Cron, croner::errors::CronError> {
    let parser = CronParser::builder()
        .seconds(Seconds::Disallowed)
        .year(Year::Disallowed)
        .build();
    parser.parse(cron)
}
