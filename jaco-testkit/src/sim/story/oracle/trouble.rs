//! Trouble is visible: in the status, in `doctor` and in notifications.

use std::ops::Range;
use std::time::Duration;

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::{HostEvent, UserAction};
use crate::sim::story::script::words::{AppRole, ProjectFeature};
use crate::sim::story::transcript::{HistoryLine, ProcessExit, SiteVisit, StepRecord, Transcript};

pub(super) const RULES: &[PromiseRule] = &[
    PromiseRule::Settled(outage_is_reported),
    PromiseRule::Settled(crashes_are_reported),
    PromiseRule::Settled(stall_is_reported),
    PromiseRule::Settled(lost_host_is_reported),
    PromiseRule::Settled(missing_backup_is_reported),
    PromiseRule::Settled(notifications_follow_doctor),
    PromiseRule::Settled(health_raises_no_alarm),
    PromiseRule::Effect(failed_update_is_reported),
];

/// The time within which trouble must be reported.
const REPORT_TIME: Duration = seconds(70);
/// The number of messages after which a receiver gets only one in five minutes.
const MESSAGE_BURST: usize = 5;

fn outage_is_reported(story: &Transcript, settled: &StepRecord) -> Objection {
    let survey = &settled.after;
    let period = settled.ended.checked_sub(REPORT_TIME)?..settled.ended;
    given(survey.hosts_off.len() < 2 && !story.may_be_stopped(AppRole::Web, settled.ended))?;
    given(story.visits(period.clone()).all(SiteVisit::is_down))?;

    // The ingress holds requests for a minute before they fail for the lack of a replica.
    let has_failed_long = story
        .visits(period.clone())
        .all(|visit| !visit.answers.is_empty())
        && story.is_calm(period);
    let is_notified = !survey.inbox.open.is_empty() || survey.inbox.messages >= MESSAGE_BURST;

    expect(
        survey.headline == "down",
        "the site is down, and the status has another word",
    )
    .or(expect(
        !survey.findings.is_empty(),
        "the site is down, and `doctor` shows nothing",
    ))
    .or(expect(
        is_notified || !has_failed_long,
        "the site is down, and no notification has come",
    ))
}

fn crashes_are_reported(story: &Transcript, settled: &StepRecord) -> Objection {
    given(
        story.is_calm(settled.began..settled.ended)
            && settled.before.revision() == settled.after.revision(),
    )?;

    let keeps_crashing = [AppRole::Web, AppRole::Worker].into_iter().any(|role| {
        let has_crashed = |period: Range<Duration>| {
            story
                .all(role)
                .any(|process| process.exit.is_some() && period.contains(&process.ended))
        };
        has_crashed(settled.began..settled.began + seconds(20))
            && has_crashed(settled.began + seconds(50)..settled.ended)
    });
    given(keeps_crashing)?;
    expect(
        !settled.after.findings.is_empty(),
        "a service keeps crashing, and `doctor` shows nothing",
    )
}

fn stall_is_reported(story: &Transcript, settled: &StepRecord) -> Objection {
    let survey = &settled.after;
    given(
        survey.is_changing()
            && survey.hosts_off.is_empty()
            && settled.began >= story.steps[settled.number - 1].ended + seconds(400),
    )?;

    expect(
        !survey.findings.is_empty(),
        "a change is stuck, and `doctor` shows nothing",
    )
}

fn lost_host_is_reported(story: &Transcript, settled: &StepRecord) -> Objection {
    let survey = &settled.after;
    let host = survey.hosts_off.first()?;
    let event = story.last(settled.ended, |action| {
        matches!(action, UserAction::Host(_))
    })?;
    given(
        settled.ended > event.ended + seconds(30)
            && !matches!(event.action(), UserAction::Host(HostEvent::Recover(_))),
    )?;

    if survey.hosts_off.len() > 1 {
        return expect(
            survey.is_stale || survey.status.is_empty(),
            "the majority is lost, and the status shows nothing",
        );
    }
    expect(
        survey.findings.iter().any(|finding| finding.contains(host)),
        "a host is off, and `doctor` does not name it",
    )
    .or(expect(
        !survey.inbox.open.is_empty() || survey.inbox.messages >= MESSAGE_BURST,
        "a host is off, and no notification has come",
    ))
}

fn missing_backup_is_reported(story: &Transcript, settled: &StepRecord) -> Objection {
    given(story.has(ProjectFeature::NoStore) && settled.after.is_sound())?;
    expect(
        !settled.after.findings.is_empty(),
        "backups have no store, and `doctor` shows nothing",
    )
}

/// A finding that lasts is notified, and an incident ends with its finding.
fn notifications_follow_doctor(story: &Transcript, settled: &StepRecord) -> Objection {
    let inbox = &settled.after.inbox;
    let first = story
        .steps
        .iter()
        .rfind(|step| step.began + seconds(45) < settled.ended)?;
    given(
        inbox.messages < MESSAGE_BURST
            && story.is_calm(first.began..settled.ended)
            && first.before.revision() == settled.after.revision(),
    )?;
    let mut surveys = story.steps[first.number..=settled.number]
        .iter()
        .flat_map(|step| [&step.before, &step.after]);

    match settled.after.findings.first() {
        Some(finding) => {
            given(
                surveys.all(|survey| survey.findings.contains(finding))
                    && !story.has(ProjectFeature::HostPath),
            )?;
            expect(
                !inbox.open.is_empty(),
                "a finding of `doctor` is not notified",
            )
        }
        None => {
            given(surveys.all(|survey| survey.findings.is_empty() && survey.is_sound()))?;
            expect(
                inbox.open.is_empty(),
                "an incident is not resolved after its problem",
            )
        }
    }
}

fn health_raises_no_alarm(story: &Transcript, settled: &StepRecord) -> Objection {
    let is_harmless = |step: &StepRecord| {
        step.is_setup
            || step.has_succeeded()
                && step.files.works()
                && !step.action().goes_back()
                && !step.action().replaces_data()
                && !matches!(
                    step.action(),
                    UserAction::Host(_)
                        | UserAction::RevokeSourceToken
                        | UserAction::RemoveSecret(_)
                )
    };
    given(
        !story.has(ProjectFeature::NoStore)
            && !story.may_await_approval(settled.ended)
            && settled.after.is_sound()
            && story.steps_before(settled.ended).all(is_harmless),
    )?;
    given(
        !settled
            .after
            .history
            .iter()
            .any(HistoryLine::is_automatic_rollback),
    )?;
    given(
        story
            .visits(settled.ended.saturating_sub(seconds(25))..settled.ended)
            .all(SiteVisit::works),
    )?;

    expect(
        settled.after.findings.is_empty() && settled.after.headline != "down",
        "a healthy deployment is reported as in trouble",
    )
}

fn failed_update_is_reported(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    let survey = &settled.after;
    let release = story.requested_release(change)?;
    let has_failed = story.processes.iter().any(|process| {
        !process.is_preview
            && process.release_number() == Some(release)
            && process.exit == Some(ProcessExit::Failed)
            && process.began > change.began
            && process.ended + seconds(5) < settled.ended
    });
    given(has_failed && story.began_soundly(change) && !survey.site.has_release(release))?;

    expect(
        !survey.status_details.is_empty(),
        "an update has failed, and the status shows nothing",
    )
    .or(expect(
        !survey.findings.is_empty(),
        "an update has failed, and `doctor` shows nothing",
    ))
}
