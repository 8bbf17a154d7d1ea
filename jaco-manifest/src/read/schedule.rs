//! Decodes `schedule` of `jaco.yaml`.

use std::time::Duration;

use super::{Fields, View, choice, string};
use crate::schedule::{Concurrency, Schedule, check};
use crate::values::time::time_zone;

const CONCURRENCIES: &[(&str, Concurrency)] = &[
    ("forbid", Concurrency::Forbid),
    ("allow", Concurrency::Allow),
    ("replace", Concurrency::Replace),
];

/// Decodes `30 3 * * *`, or a mapping with `cron`, `timezone` and `concurrency`.
pub(crate) fn schedule(view: View<'_>) -> Option<Schedule> {
    with_timeout(view, |_| None)
}

/// Decodes a schedule whose mapping may have a limit for each run, which `timeout` takes.
pub(crate) fn with_timeout<'v>(
    view: View<'v>,
    timeout: impl FnOnce(&mut Fields<'v>) -> Option<Duration>,
) -> Option<Schedule> {
    let utc = || "UTC".to_owned();
    if view.node.as_text().is_some() {
        return Some(Schedule {
            cron: cron(view)?,
            timezone: utc(),
            concurrency: Concurrency::default(),
            timeout: None,
        });
    }
    let mut fields = view.fields()?;
    let cron = fields.require("cron", cron);
    let timezone = fields.take("timezone", timezone);
    let concurrency = fields.take_or_default("concurrency", choice(CONCURRENCIES));
    let timeout = timeout(&mut fields);
    fields.close_without_extensions();
    Some(Schedule {
        cron: cron?,
        timezone: timezone.unwrap_or_else(utc),
        concurrency,
        timeout,
    })
}

pub(crate) fn cron(view: View<'_>) -> Option<String> {
    let text = string(view)?;
    match check(&text) {
        Ok(()) => Some(text),
        Err(error) => view.invalid(error.to_string()),
    }
}

pub(crate) fn timezone(view: View<'_>) -> Option<String> {
    let text = string(view)?;
    match time_zone(&text) {
        Some(_) => Some(text),
        None => view.expected("a time zone such as Europe/Berlin"),
    }
}
