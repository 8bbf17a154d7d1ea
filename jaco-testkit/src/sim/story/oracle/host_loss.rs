//! One host is expendable: a healthy cluster serves without it, and again after any fault.

use std::time::Duration;

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::{HostEvent, UserAction};
use crate::sim::story::script::words::{AppRole, ProjectFeature};
use crate::sim::story::transcript::{StepRecord, Transcript};

pub(super) const RULES: &[PromiseRule] = &[
    PromiseRule::Settled(site_survives_loss),
    PromiseRule::Settled(site_recovers),
    PromiseRule::Settled(survivor_continues),
];

fn site_survives_loss(story: &Transcript, settled: &StepRecord) -> Objection {
    let loss = story.last(settled.ended, |action| story.is_change(action))?;
    given(matches!(
        loss.action(),
        UserAction::Host(HostEvent::PowerOff(_))
    ))?;
    given(
        story.began_soundly(loss)
            && loss.before.findings.is_empty()
            && loss.before.hosts_off.is_empty(),
    )?;
    given(
        loss.before.revision() == settled.after.revision()
            && settled.ended > loss.ended + seconds(30),
    )?;

    let host = loss.after.hosts_off.first()?;
    let had_data = story
        .running(AppRole::Db, loss.began)
        .any(|database| database.host == *host);
    if had_data && (!story.has(ProjectFeature::PromoteAfter) || loss.files.constraint.is_some()) {
        return expect(
            loss.output.predicts_outage,
            "`plan --lose` does not predict an outage",
        );
    }

    let is_replaced =
        story.count(AppRole::Web, settled.ended) == story.count(AppRole::Web, loss.began);
    expect(
        is_replaced,
        "a replica without data is not replaced after the loss of its host",
    )
    .or(expect(
        settled.after.site.works(),
        "the site is down after the loss of one host",
    ))
}

fn site_recovers(story: &Transcript, settled: &StepRecord) -> Objection {
    let is_fault = |action| {
        matches!(
            action,
            UserAction::Host(_) | UserAction::Drain(_) | UserAction::Undrain(_)
        )
    };
    let command = story.last(settled.ended, |action| {
        story.is_change(action) && !is_fault(action)
    })?;
    let fault = story
        .steps_before(settled.ended)
        .find(|step| step.began > command.began && is_fault(step.action()))?;
    given(
        story.began_soundly(fault)
            && settled.after.hosts_off.is_empty()
            && fault.before.revision() == settled.after.revision(),
    )?;

    // Only a person can choose between an old disk and the newer copy.
    let is_old_disk = |action| matches!(action, UserAction::Host(HostEvent::OldDisk(_)));
    let awaits_choice = story.happened(fault.began..settled.ended, is_old_disk)
        && settled
            .after
            .findings
            .iter()
            .any(|finding| finding.contains("older than its last copy"));
    expect(
        settled.after.site.works() || awaits_choice,
        "the site stays down after a fault has ended",
    )
}

fn survivor_continues(story: &Transcript, settled: &StepRecord) -> Objection {
    let recovery = story.last(settled.ended, |action| story.is_change(action))?;
    let survey = &settled.after;
    given(
        matches!(recovery.action(), UserAction::Host(HostEvent::Recover(_)))
            && story.began_soundly(recovery)
            && recovery.before.hosts_off.is_empty()
            && recovery.before.revision() == survey.revision()
            && !story.happened(Duration::ZERO..settled.ended, |action| {
                matches!(action, UserAction::Drain(_))
            }),
    )?;

    let has_lost_data = story
        .running(AppRole::Db, recovery.began)
        .any(|database| survey.hosts_off.contains(&database.host));
    if has_lost_data {
        return expect(
            survey.site.works() || survey.headline == "down" && !survey.findings.is_empty(),
            "a recovery has lost the data, and the status shows nothing",
        );
    }
    expect(
        survey.site.works() && !survey.is_stale,
        "the site stays down after a recovery",
    )
}
