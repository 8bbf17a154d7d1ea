//! A preview runs from `up` to its end, and gets nothing that belongs to production.

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::UserAction;
use crate::sim::story::script::words::{PREVIEW_SECONDS, ProjectFeature, Quality, StoryToken};
use crate::sim::story::transcript::{StepRecord, Transcript};

pub(super) const LIFETIME_RULES: &[PromiseRule] = &[
    PromiseRule::Exit(preview_runs),
    PromiseRule::Exit(rehearsal_rejects_bad_release),
    PromiseRule::Settled(rehearsal_leaves_nothing),
    PromiseRule::Settled(preview_lasts_until_its_end),
];

pub(super) const ISOLATION_RULES: &[PromiseRule] = &[PromiseRule::Settled(preview_is_isolated)];

fn ends_preview(action: UserAction) -> bool {
    matches!(action, UserAction::PreviewDown | UserAction::Delete)
}

fn preview_runs(story: &Transcript, step: &StepRecord) -> Objection {
    let preview = &step.after.preview;
    given(
        step.action() == UserAction::PreviewUp
            && step.has_succeeded()
            && step.files.works()
            && story.is_calm(step.began..preview.at),
    )?;
    given(!story.happened(step.began..preview.at, ends_preview))?;

    let is_closed = story.last(step.began, ends_preview).is_some_and(|end| {
        end.action() == UserAction::PreviewDown
            && end.has_succeeded()
            && end.before.preview.is_routed
    });
    expect(
        preview.works() && preview.has_release(step.files.release.number),
        "`preview up` succeeds, but its release does not answer",
    )
    .or(expect(
        preview.answers.len() == 1,
        "a preview has more than one replica",
    ))
    .or(expect(!is_closed, "a closed preview opens again"))
}

fn preview_lasts_until_its_end(story: &Transcript, settled: &StepRecord) -> Objection {
    let survey = &settled.after;
    let up = story.last(settled.ended, |action| action == UserAction::PreviewUp)?;
    given(story.is_calm(up.began..settled.ended) && !settled.files.is_volume_renamed)?;

    let expiry = up.began + seconds(PREVIEW_SECONDS);
    let end = story
        .steps_before(settled.ended)
        .find(|step| step.began > up.began && ends_preview(step.action()))
        .map_or(expiry, |step| step.began.min(expiry));

    // A new restriction of production also ends the previews that have no login.
    let restrictions = [&up.before, survey].map(|survey| survey.site.restrictions);
    given(story.has(ProjectFeature::Login) || restrictions[0] == restrictions[1])?;
    let Some(since_end) = settled.ended.checked_sub(end) else {
        return expect(
            survey.preview.is_routed || !up.has_succeeded(),
            "a preview ends early",
        );
    };

    let runs = story
        .processes
        .iter()
        .any(|process| process.is_preview && process.runs_at(settled.ended));
    expect(
        since_end < seconds(7) || !survey.preview.is_routed,
        "a preview is served after its end",
    )
    .or(expect(
        since_end < seconds(40) || !runs && !survey.has_preview_volume,
        "a preview leaves a container or a volume behind",
    ))
}

fn preview_is_isolated(story: &Transcript, settled: &StepRecord) -> Objection {
    given(story.has(ProjectFeature::Previews))?;
    let preview = &settled.after.preview;
    if story.has(ProjectFeature::Login) && preview.works() && preview.login.is_none() {
        return Some("the preview of a protected site needs no password");
    }

    story
        .processes
        .iter()
        .filter(|process| process.is_preview && process.began < settled.ended)
        .find_map(|process| {
            expect(
                process.secret.is_none() && process.variable.is_none(),
                "a preview has a secret of production",
            )
            .or(expect(
                process.found.is_none_or(|data| data.last_row.is_none()),
                "a preview has rows of production",
            ))
        })
}

fn rehearsal_rejects_bad_release(story: &Transcript, step: &StepRecord) -> Objection {
    given(step.action() == UserAction::Rehearse && step.has_succeeded())?;
    given(story.is_calm(step.began..step.ended))?;

    // A copy gets no requests, so only `verify` could notice that they fail.
    let quality = step.files.release.quality;
    expect(
        quality.works() || matches!(quality, Quality::FailingWeb | Quality::FailingApi),
        "the rehearsal of a bad release passes",
    )
}

fn rehearsal_leaves_nothing(story: &Transcript, settled: &StepRecord) -> Objection {
    let rehearsal = story.last(settled.ended, |action| action == UserAction::Rehearse)?;
    given(
        story.is_calm(rehearsal.began..settled.ended)
            && settled.ended > rehearsal.ended + seconds(40),
    )?;
    // An expired or revoked token cannot delete its copy.
    given(rehearsal.typed.token == StoryToken::Admin)?;

    expect(
        !story
            .processes
            .iter()
            .any(|process| process.is_preview && process.runs_at(settled.ended)),
        "a rehearsal leaves a container behind",
    )
}
