//! Success is true: the exit code of a command agrees with what runs when it ends.

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::UserAction;
use crate::sim::story::script::words::{AppRole, ProjectFeature, Quality, StorySecret, StoryToken};
use crate::sim::story::transcript::{SiteError, StepExit, StepRecord, Transcript};

pub(super) const RULES: &[PromiseRule] = &[
    PromiseRule::Once(|story| expect(story.crash.is_none(), "a daemon has crashed")),
    PromiseRule::Exit(site_answers),
    PromiseRule::Exit(files_run),
    PromiseRule::Exit(operation_is_complete),
    PromiseRule::Exit(hooks_have_passed),
    PromiseRule::Exit(rollback_outlasts_migration),
    PromiseRule::Exit(constraint_holds),
    PromiseRule::Exit(refusal_changes_nothing),
    PromiseRule::Exit(conditions_are_enforced),
    PromiseRule::Exit(sound_command_succeeds),
    PromiseRule::Exit(variables_are_listed),
    PromiseRule::Settled(failed_deploy_stays_out),
];

/// Returns true if a command has waited successfully, and nothing has changed its result since.
fn has_converged(story: &Transcript, step: &StepRecord) -> bool {
    let at = step.after.site.at;
    let moves_data = |other: &StepRecord| {
        other.number != step.number
            && other.ended + seconds(5) > step.began
            && (other.action().replaces_data() || other.action() == UserAction::MoveVolume)
    };

    step.has_succeeded()
        && step.output.has_waited
        && step.action() != UserAction::PreviewUp
        && step
            .after
            .history
            .first()
            .is_some_and(|line| line.at < step.ended)
        && story.is_calm(step.began..at)
        && !story.happened(step.began..at, |action| action == UserAction::Delete)
        && !story.steps_before(at).any(moves_data)
}

fn deploys_files(step: &StepRecord) -> bool {
    step.action().is_apply() || step.action().deploys_branch()
}

fn site_answers(story: &Transcript, step: &StepRecord) -> Objection {
    let site = &step.after.site;
    given(has_converged(story, step) && !story.may_have_stopped_server(site.at))?;
    // Without traffic, nothing can show that a version fails its requests.
    given(
        !story
            .visits(step.began..site.at)
            .chain([site])
            .any(|visit| visit.is_in_maintenance),
    )?;

    let Some(newest) = site.answers.iter().map(|answer| answer.release).max() else {
        return Some("a command succeeds, but the site has no replica");
    };
    let error = site
        .answers
        .iter()
        .filter(|answer| answer.release == newest)
        .find_map(|answer| answer.error)?;
    let was_failing = step
        .before
        .site
        .answers
        .iter()
        .any(|answer| answer.error.is_some())
        || step.before.site.answers.is_empty();

    Some(match error {
        SiteError::Bug if was_failing => "a command succeeds, but the site still fails",
        SiteError::Bug if step.output.is_held => "a command succeeds, but its canary answers 500",
        SiteError::Bug => "a command succeeds, but its release answers 500",
        SiteError::ApiBug => "a command succeeds, but a service behind the site answers 500",
        SiteError::WrongPort => "a command succeeds, but the route has a wrong port",
        SiteError::MissingService => "a command succeeds, but a service behind the site is down",
        SiteError::OldSchema => "a command succeeds, but the data is not migrated",
    })
}

fn files_run(story: &Transcript, step: &StepRecord) -> Objection {
    given(has_converged(story, step))?;
    let site = &step.after.site;

    if step.action() == UserAction::Promote && story.ran_alone(step) {
        return expect(
            !step.output.is_held && (site.answers.is_empty() || site.release().is_some()),
            "a promotion succeeds, but the old version serves",
        );
    }
    given(
        deploys_files(step)
            && !story.happened(step.began..site.at, |action| action == UserAction::Commit),
    )?;

    // A scale or a stop in between changes the numbers, but not the release.
    if step.output.is_held || step.output.revision != step.after.revision() {
        return expect(
            site.answers.is_empty() || site.has_release(story.requested_release(step)?),
            "a deploy succeeds, but its release gets no requests",
        );
    }
    story.difference(step, site.at)
}

fn operation_is_complete(story: &Transcript, step: &StepRecord) -> Objection {
    given(has_converged(story, step) && story.began_soundly(step) && story.ran_alone(step))?;
    let at = step.after.site.at;

    let is_complete = AppRole::SERVERS.into_iter().all(|role| {
        let mut running = story.running(role, at);
        match step.action() {
            action if action.stops(role) => running.next().is_none(),
            UserAction::Scale(scaled, count) if scaled == role => story.count(role, at) == count,
            UserAction::Restart(target) if target.is_none_or(|target| target == role) => {
                running.all(|process| process.began > step.began)
            }
            UserAction::SetSecret(StorySecret::Key) => {
                running.all(|process| process.secret.is_none_or(|value| value == step.number))
            }
            _ => true,
        }
    });
    expect(is_complete, "an operation succeeds before it is complete")
}

fn hooks_have_passed(story: &Transcript, step: &StepRecord) -> Objection {
    given(
        has_converged(story, step)
            && (deploys_files(step)
                || matches!(step.action(), UserAction::Promote | UserAction::UpdateImage)),
    )?;
    let at = step.after.site.at;
    let web = story.running(AppRole::Web, at).last()?;
    let last_run = |role| {
        story
            .all(role)
            .rfind(|hook| hook.began < step.ended && hook.release == web.release)
    };

    let is_migrated = last_run(AppRole::Migrate)
        .is_none_or(|run| run.began < step.began || run.has_passed() && run.ended <= at);
    let is_verified = !story.has(ProjectFeature::Verify)
        || step.output.is_held
        || story.all(AppRole::Verify).any(|run| {
            run.release == web.release
                && run.setting == web.setting
                && run.has_passed()
                && run.ended <= at
        });
    let crashes = web.has_quality(Quality::CrashingWeb)
        || story
            .running(AppRole::Worker, at)
            .any(|worker| worker.has_quality(Quality::CrashingWorker));

    expect(
        is_migrated,
        "a deploy succeeds before its migration has passed",
    )
    .or(expect(
        is_verified,
        "a deploy succeeds before `verify` has passed",
    ))
    .or(expect(
        !crashes,
        "a deploy succeeds, but a service keeps crashing",
    ))
}

fn rollback_outlasts_migration(story: &Transcript, step: &StepRecord) -> Objection {
    given(step.action() == UserAction::Rollback && story.has(ProjectFeature::PreStart))?;
    given(has_converged(story, step))?;

    expect(
        story
            .running(AppRole::Migrate, step.ended)
            .all(|run| run.began > step.began),
        "a rollback succeeds while a migration runs",
    )
}

fn constraint_holds(story: &Transcript, step: &StepRecord) -> Objection {
    given(has_converged(story, step) && step.action().is_apply())?;

    let host = format!("n{}", step.files.constraint?);
    expect(
        story
            .running(AppRole::Db, step.ended)
            .all(|database| database.host == host),
        "a deploy succeeds, but a constraint does not hold",
    )
}

fn refusal_changes_nothing(story: &Transcript, step: &StepRecord) -> Objection {
    given(step.exit == StepExit::Refused || step.action() == UserAction::ApplyDryRun)?;
    let is_rival = |other: &StepRecord| {
        other.number != step.number
            && other.began + seconds(1) / 2 > step.began
            && story.is_change(other.action())
    };
    given(
        story.is_calm(step.began..step.ended)
            && !story.steps_before(step.after.site.at).any(is_rival),
    )?;

    let has_revised =
        step.after.history.iter().any(|line| {
            line.at >= step.began && line.by != "system" && !line.is_automatic_update()
        });
    expect(!has_revised, "a refused command has changed the deployment")
}

fn conditions_are_enforced(story: &Transcript, step: &StepRecord) -> Objection {
    if step.action() == UserAction::PromoteStale {
        return expect(!step.is_accepted(), "a promotion ignores `--if-revision`");
    }
    given(step.is_accepted() && step.before.is_sound() && story.ran_alone(step))?;

    match step.action() {
        UserAction::ApplyStale if step.has_revised() => Some("an apply ignores `--if-revision`"),
        UserAction::RemoveSecret(_) => Some("a secret is removed while it is in use"),
        UserAction::RemoveVolume if !step.files.is_volume_renamed => {
            Some("a volume is removed while it is in use")
        }
        _ => None,
    }
}

/// Without this rule, a cluster that refuses everything would keep all promises.
fn sound_command_succeeds(story: &Transcript, step: &StepRecord) -> Objection {
    given(!step.has_succeeded())?;
    if step.is_setup {
        return Some("the first deploy fails");
    }
    given(
        step.typed.token == StoryToken::Admin
            && story.began_soundly(step)
            && story.ran_alone(step)
            && step.files.works(),
    )?;

    let must_succeed = match step.action() {
        UserAction::Apply | UserAction::ApplyPull => story.is_deployable(step),
        UserAction::UpdateImage => story.is_deployable(step) && !step.files.is_service_renamed,
        UserAction::ApplyVariables => story.has(ProjectFeature::Variables),
        UserAction::Scale(AppRole::Web, _) => !step.files.is_service_renamed,
        UserAction::Stop(None)
        | UserAction::Maintenance(_)
        | UserAction::SetVariable
        | UserAction::Delete => true,
        UserAction::Restart(None) => !story.may_have_stopped_server(step.began),
        _ => false,
    };
    expect(
        !must_succeed,
        "a sound command fails on a healthy deployment",
    )
}

fn variables_are_listed(story: &Transcript, step: &StepRecord) -> Objection {
    given(step.action() == UserAction::ShowVariables && step.has_succeeded())?;
    expect(
        story.is_variable(step.output.variable, step.began..step.ended),
        "`env list` shows another value than was set",
    )
}

fn failed_deploy_stays_out(story: &Transcript, settled: &StepRecord) -> Objection {
    let deploy = story.last(settled.ended, |action| {
        story.is_change(action) && !matches!(action, UserAction::Scale(_, 1..))
    })?;
    given(
        deploy.action().is_apply()
            && deploy.exit == StepExit::Failed
            && story.began_soundly(deploy),
    )?;
    given(story.is_calm(deploy.began..settled.ended) && !story.has(ProjectFeature::Source))?;

    let release = story.requested_release(deploy)?;
    let went_live = settled.after.is_sound()
        && settled.after.site.has_release(release)
        && !deploy.before.site.has_release(release);
    expect(!went_live, "a deploy fails, but its release goes live")
}
