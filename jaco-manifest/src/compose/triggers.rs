//! Decodes the `triggers` of a job.

use crate::extras::JobTriggers;
use crate::read::schedule::{cron, schedule, timezone};
use crate::read::{Fields, View, boolean, choice, list};
use crate::schedule::{Concurrency, Schedule};

/// The keys that only a service can have.
const SERVICE_KEYS: [&str; 6] = [
    "deploy",
    "scale",
    "restart",
    "pre_start",
    "post_start",
    "pre_stop",
];

/// An entry of `jobs`.
#[derive(Default)]
pub(crate) struct ComposeJob {
    pub(crate) schedule: Option<Schedule>,
    pub(crate) triggers: JobTriggers,
}

/// Returns `None` for a service.
pub(super) fn job(fields: &mut Fields<'_>) -> Option<ComposeJob> {
    let view = fields.view;
    view.node.get("triggers")?;

    for key in SERVICE_KEYS
        .into_iter()
        .filter(|key| view.node.get(key).is_some())
    {
        let message = format!("a job runs once for each trigger, and cannot have `{key}`");
        view.findings.invalid(fields.at(key), view.path, message);
    }
    fields.require("triggers", triggers)
}

fn triggers(view: View<'_>) -> Option<ComposeJob> {
    let mut fields = view.fields()?;
    let manual = fields.take("manual", boolean);
    let mut schedules = fields.take_or_default("schedule", |view| list(timed)(view.at_most(1)?));
    fields.close();

    if view.node.get("manual").is_none() && view.node.items("schedule").is_empty() {
        return view.invalid("a job needs `triggers` with `manual: true` or a `schedule` list");
    }

    let mut job = schedules.pop().unwrap_or_default();
    job.triggers.forbids_manual = manual == Some(false);
    Some(job)
}

fn timed(view: View<'_>) -> Option<ComposeJob> {
    let mut job = ComposeJob::default();
    if view.node.as_text().is_some() {
        job.schedule = Some(schedule(view)?);
        return Some(job);
    }

    let mut fields = view.fields()?;
    let cron = fields.require("cron", cron);
    let timezone = fields.take("timezone", timezone);
    job.triggers.queues =
        fields.take_or_default("concurrency", choice(&[("forbid", false), ("queue", true)]));
    job.triggers.skips_missed =
        fields.take_or_default("missed_fires", choice(&[("one", false), ("skip", true)]));
    fields.close();

    job.schedule = Some(Schedule {
        cron: cron?,
        timezone: timezone.unwrap_or_else(|| "UTC".to_owned()),
        concurrency: Concurrency::Forbid,
        timeout: None,
    });
    Some(job)
}
