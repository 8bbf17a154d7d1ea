//! When a service runs by the clock: `schedule` in `jaco.yaml`.

use chrono::{DateTime, Utc};
use chrono_tz::Tz;
use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// A service with one has no replicas. It gets a container whenever it is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Minute, hour, day of the month, month, day of the week.
    pub cron: String,
    /// A name of the IANA database.
    pub timezone: String,
    pub concurrency: Concurrency,
}

/// What happens when a run is due while an earlier one has not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Concurrency {
    /// It is left out.
    #[default]
    Forbid,
    /// Both run.
    Allow,
    /// The earlier one is stopped.
    Replace,
}

impl Schedule {
    /// The first moment after `after` at which it is due. A time that a change of the clock leaves
    /// out comes right after the gap, and one that comes twice counts once.
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        next(&self.cron, &self.timezone, after)
    }
}

/// The same for a cron expression in a time zone.
pub(crate) fn next(cron: &str, timezone: &str, after: Timestamp) -> Option<Timestamp> {
    let (cron, zone) = (parse(cron).ok()?, timezone.parse::<Tz>().ok()?);
    let after = DateTime::from_timestamp_millis(i64::try_from(after.0).ok()?)?;
    let next = cron.find_next_occurrence(&after.with_timezone(&zone), false);
    let next = next.ok()?.with_timezone(&Utc).timestamp_millis();
    u64::try_from(next).ok().map(Timestamp)
}

/// The reason why a cron expression is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidCron {
    #[error("{cron:?} never comes")]
    NeverDue { cron: String },
    #[error("{cron:?} is not a schedule of five fields, such as \"30 3 * * *\": {error}")]
    Syntax {
        cron: String,
        error: croner::errors::CronError,
    },
}

/// Checks the five fields.
pub(crate) fn check(cron: &str) -> Result<(), InvalidCron> {
    match parse(cron) {
        // As on February 30.
        Ok(parsed)
            if parsed
                .find_next_occurrence(&DateTime::UNIX_EPOCH, false)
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
