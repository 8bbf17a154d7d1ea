use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use jiff::civil::DateTime;
use serde::{Deserialize, Serialize};

use crate::v3::time::{Timestamp, time_zone};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub cron: String,
    pub timezone: String,
    pub concurrency: Concurrency,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Concurrency {
    #[default]
    Forbid,
    Allow,
    Replace,
}

pub(crate) fn next(cron: &str, timezone: &str, after: Timestamp) -> Option<Timestamp> {
    let after = after.to_jiff()?.to_zoned_datetime(time_zone(timezone)?);
    let next = parse(cron).ok()?.find_next_occurrence(&after, false);
    Timestamp::from_jiff(next.ok()?.timestamp())
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidCron {
    #[error("{cron:?} never matches a date")]
    NeverDue { cron: String },
    #[error("{cron:?} is not a schedule of five fields, such as \"30 3 * * *\": {error}")]
    Syntax {
        cron: String,
        error: croner::errors::CronError,
    },
}

pub(crate) fn check(cron: &str) -> Result<(), InvalidCron> {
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
