//! Success is true, also without waiting: an accepted change has its effect, and no other.

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::UserAction;
use crate::sim::story::script::words::{AppRole, ProjectFeature, StorySecret, StoryToken};
use crate::sim::story::transcript::{StepRecord, Transcript};

pub(super) const RULES: &[PromiseRule] = &[
    PromiseRule::Effect(good_release_arrives),
    PromiseRule::Effect(only_one_input_changes),
    PromiseRule::Effect(scale_sets_count),
    PromiseRule::Effect(restart_replaces_its_target),
    PromiseRule::Effect(start_restores_counts),
    PromiseRule::Effect(operation_keeps_the_rest),
    PromiseRule::Settled(applied_commit_runs),
    PromiseRule::Settled(requested_run_happens),
];

fn good_release_arrives(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    given(story.began_soundly(change) && story.is_deployable(change))?;
    let release = story.requested_release(change)?;
    let period = change.began..settled.ended;
    let may_be_held = story.may_have_stopped_server(settled.ended)
        || story
            .visits(period.clone())
            .any(|visit| visit.is_in_maintenance);

    let is_due = match change.action() {
        // An earlier image may have been on its way, and its canary then holds this one back.
        UserAction::Edit(_) => {
            let is_behind_canary =
                settled.after.awaits_promotion && !settled.after.site.has_release(release);
            !may_be_held
                && !is_behind_canary
                && !may_have_lost_token(story, settled)
                && !story.may_hold_updates(settled.ended)
        }
        UserAction::Commit => {
            !may_be_held && story.follows_branch(period) && has_news(story, change)
        }
        UserAction::ResumeSource => {
            // A commit that was rolled back stays out, even if none of its containers had started.
            let commit = story.last(change.began, |action| action == UserAction::Commit)?;
            let mut history = change.before.history.iter();

            !may_be_held
                && !history.any(|line| line.is_from_git() && line.at >= commit.began)
                && story.follows_branch(change.after.site.at..settled.ended)
                && !story.processes.iter().any(|process| {
                    process.began < change.began && process.release_number() >= Some(release)
                })
        }
        UserAction::UpdateImage => true,
        action => action.is_apply(),
    };
    given(is_due)?;

    if !settled.after.site.has_release(release) || settled.after.is_changing() {
        return Some("a good release does not arrive");
    }
    given(
        settled.after.is_active()
            && !matches!(
                change.action(),
                UserAction::Edit(_) | UserAction::UpdateImage
            ),
    )?;
    story.difference(change, settled.ended)
}

/// Returns true if the files or the variable differ from those of the commit before.
fn has_news(story: &Transcript, commit: &StepRecord) -> bool {
    story
        .last(commit.began, |action| action == UserAction::Commit)
        .is_some_and(|previous| {
            let is_set = story
                .last(commit.began, |action| {
                    action.deploys_branch()
                        || matches!(action, UserAction::SetVariable | UserAction::RemoveVariable)
                })
                .is_some_and(|step| {
                    step.action() == UserAction::SetVariable
                        && step.began > previous.ended + seconds(8)
                });

            // The same files do not replace what a person has applied.
            let is_by_hand = story.happened(previous.began..commit.began, UserAction::is_apply);
            previous.files != commit.files || is_set && !is_by_hand
        })
}

/// `image update` and `env apply` keep the rest of the running release, and its scales and stops.
fn only_one_input_changes(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    given(story.began_soundly(change) && settled.after.is_sound())?;
    let old = story.running(AppRole::Web, change.began).last()?;
    let new = story.running(AppRole::Web, settled.ended).last()?;

    let has_inputs = match change.action() {
        UserAction::UpdateImage => new.variable == old.variable,
        UserAction::ApplyVariables if story.has(ProjectFeature::Variables) => {
            new.release == old.release
                && story.is_variable(new.variable, change.began..change.ended)
        }
        _ => return None,
    };
    expect(
        has_inputs && new.setting == old.setting,
        "a deploy without files runs another version than it should",
    )
    .or(expect(
        story.counts(settled.ended) == story.counts(change.began),
        "a deploy without files changes the number of replicas",
    ))
}

fn scale_sets_count(story: &Transcript, change: &StepRecord, settled: &StepRecord) -> Objection {
    let UserAction::Scale(role, count) = change.action() else {
        return None;
    };
    given(settled.after.is_active() && settled.after.revision() == change.output.revision)?;

    expect(
        story.count(role, settled.ended) == count,
        "a scale leaves another number of replicas",
    )
}

fn restart_replaces_its_target(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    let UserAction::Restart(target) = change.action() else {
        return None;
    };
    given(story.began_soundly(change) && !settled.after.is_changing())?;

    AppRole::SERVERS.into_iter().find_map(|role| {
        let is_target = target.is_none_or(|target| target == role);
        expect(
            story
                .running(role, settled.ended)
                .all(|process| (process.began > change.began) == is_target),
            "a restart replaces other containers than it names",
        )
    })
}

fn start_restores_counts(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    let UserAction::Start(target) = change.action() else {
        return None;
    };
    let roles = AppRole::SERVERS.into_iter();

    roles
        .filter(|role| target.is_none_or(|target| target == *role))
        .find_map(|role| {
            // A repeated stop must not forget the count, so it is skipped.
            let stop = story
                .steps_before(change.began)
                .rfind(|step| step.action().stops(role) && story.count(role, step.began) > 0)?;
            let is_other_change = |action| {
                story.is_change(action)
                    && match action {
                        UserAction::Stop(_) | UserAction::Restart(_) | UserAction::SetSecret(_) => {
                            false
                        }
                        UserAction::Scale(scaled, count) => scaled == role && count > 0,
                        _ => true,
                    }
            };
            given(
                story.began_soundly(stop)
                    && !story.happened(stop.began..change.began, is_other_change),
            )?;
            given(!story.may_be_stopped(AppRole::Db, settled.ended))?;
            given(
                !settled
                    .after
                    .history
                    .iter()
                    .any(|line| line.at > stop.began && line.is_automatic_update()),
            )?;

            expect(
                story.count(role, settled.ended) == story.count(role, stop.began),
                "a start does not bring back the replicas from before the stop",
            )
        })
}

/// An operation on a healthy deployment deploys nothing, and leaves the other services as they are.
fn operation_keeps_the_rest(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    let scaled = match change.action() {
        UserAction::Scale(role, _)
        | UserAction::Stop(Some(role))
        | UserAction::Start(Some(role)) => Some(role),
        UserAction::Restart(_) | UserAction::SetSecret(_) | UserAction::MoveVolume => None,
        _ => return None,
    };
    given(story.began_soundly(change))?;

    let keeps_version = story
        .version(settled.ended)
        .is_none_or(|now| Some(now) == story.version(change.began));
    let keeps_counts = AppRole::SERVERS.into_iter().all(|role| {
        Some(role) == scaled || story.count(role, settled.ended) == story.count(role, change.began)
    });
    let has_migrated = change.action() != UserAction::SetSecret(StorySecret::Key)
        && story.has(ProjectFeature::PreStart)
        && story
            .all(AppRole::Migrate)
            .any(|run| (change.began..settled.ended).contains(&run.began));

    expect(keeps_version, "an operation changes the version")
        .or(expect(
            keeps_counts,
            "an operation changes the replicas of another service",
        ))
        .or(expect(!has_migrated, "an operation runs a migration"))
}

fn applied_commit_runs(story: &Transcript, settled: &StepRecord) -> Objection {
    let survey = &settled.after;
    let commit = story.last(settled.ended, |action| action == UserAction::Commit)?;
    given(
        survey.source == "applied"
            && !survey.site.answers.is_empty()
            && story.is_calm(settled.began..settled.ended),
    )?;

    expect(
        survey.site.has_release(commit.files.release.number),
        "a commit is listed as applied, but does not run",
    )
}

fn requested_run_happens(story: &Transcript, settled: &StepRecord) -> Objection {
    let request = story.last(settled.ended, |action| {
        action == UserAction::RunNow || story.is_change(action)
    })?;
    given(
        request.action() == UserAction::RunNow
            && request.has_succeeded()
            && story.began_soundly(request)
            && story.is_calm(request.began..settled.ended),
    )?;
    given(request.before.revision() == settled.after.revision())?;

    let has_run = story.all(AppRole::Report).any(|run| {
        run.began > request.began && run.release_number() == request.before.site.release()
    });
    expect(has_run, "a requested job does not run the current release")
}

/// Returns true if a token that has applied the files may have ended, which stops image updates.
fn may_have_lost_token(story: &Transcript, settled: &StepRecord) -> bool {
    let steps = || story.steps_before(settled.ended);

    steps()
        .filter(|step| step.action().is_apply())
        .map(|step| step.typed.token)
        .any(|token| {
            token == StoryToken::Temporary
                || steps().any(|step| step.action() == UserAction::RevokeToken(token))
        })
}
