//! A person's decision stands: nothing automatic undoes it.

use std::time::Duration;

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::UserAction;
use crate::sim::story::script::words::{AppRole, ProjectFeature, StorySecret};
use crate::sim::story::transcript::{HistoryLine, ProcessRecord, StepRecord, Transcript};

pub(super) const RULES: &[PromiseRule] = &[
    PromiseRule::Settled(stop_stands),
    PromiseRule::Exit(maintenance_stands),
    PromiseRule::Settled(maintenance_holds_updates),
    PromiseRule::Exit(new_login_stands),
    PromiseRule::Settled(new_secret_stands),
    PromiseRule::Settled(paused_source_stays_paused),
    PromiseRule::Settled(automatic_update_has_news),
    PromiseRule::Start(release_was_requested),
];

fn stop_stands(story: &Transcript, settled: &StepRecord) -> Objection {
    given(story.is_calm(settled.began..settled.ended))?;

    AppRole::SERVERS.into_iter().find_map(|role| {
        let stop = story.last(settled.ended, |action| match action {
            UserAction::Start(target) => {
                target.is_none_or(|target| target == role || target.depends_on(role))
            }
            UserAction::Scale(scaled, _) => scaled == role,
            _ => action.stops(role) || action.is_apply() || action.deploys_branch(),
        })?;
        let revives =
            |action| matches!(action, UserAction::Undelete | UserAction::RestoreDeployment);
        given(
            stop.action() != UserAction::Delete
                || !story.happened(stop.began..settled.ended, revives),
        )?;
        given(
            stop.action().stops(role) && stop.is_accepted() && story.count(role, settled.ended) > 0,
        )?;

        let since = || {
            settled
                .after
                .history
                .iter()
                .filter(|line| line.at > stop.began)
        };
        Some(if since().any(HistoryLine::is_from_git) {
            "a commit undoes a stop"
        } else if since().any(HistoryLine::is_automatic_rollback) {
            "an automatic rollback undoes a stop"
        } else {
            "a stopped service runs"
        })
    })
}

/// Returns the last step that has switched maintenance, which a delete ends and an undelete
/// brings back.
fn last_switch(story: &Transcript, at: Duration) -> Option<&StepRecord> {
    story.last(at, |action| {
        matches!(
            action,
            UserAction::Maintenance(_) | UserAction::Delete | UserAction::Undelete
        )
    })
}

fn maintenance_stands(story: &Transcript, step: &StepRecord) -> Objection {
    let site = &step.after.site;
    let switch = last_switch(story, site.at);
    let is_revived = |switch: &StepRecord| match switch.action() {
        UserAction::Delete => story.happened(switch.began..site.at, |action| {
            action == UserAction::RestoreDeployment
        }),
        action => action == UserAction::Undelete,
    };
    given(!switch.is_some_and(is_revived))?;
    given(site.is_routed && story.is_calm(step.ended..site.at))?;
    given(
        switch.is_none_or(|switch| switch.has_succeeded() && switch.ended + seconds(1) < site.at),
    )?;

    let is_on = switch.is_some_and(|switch| switch.action() == UserAction::Maintenance(true));
    expect(
        site.is_in_maintenance == is_on,
        "maintenance is not as it was last set",
    )
}

fn maintenance_holds_updates(story: &Transcript, settled: &StepRecord) -> Objection {
    settled
        .after
        .history
        .iter()
        .filter(|line| line.is_automatic_update())
        .find_map(|update| {
            let switch = last_switch(story, update.at)?;
            given(
                switch.action() == UserAction::Maintenance(true)
                    && switch.has_succeeded()
                    && switch.ended < update.at,
            )?;
            given(!story.happened(switch.began..update.at, UserAction::deploys_branch))?;

            Some(if update.is_from_git() {
                "a commit is deployed during maintenance"
            } else {
                "an image is updated during maintenance"
            })
        })
}

/// Returns the step that has set the current value of a secret, if that is certain.
fn last_rotation(story: &Transcript, secret: StorySecret, at: Duration) -> Option<&StepRecord> {
    story
        .last(at, |action| action == UserAction::SetSecret(secret))
        .filter(|step| step.is_accepted() && step.ended + seconds(2) < at && story.is_calm(at..at))
}

/// Returns true if an update was aborted or rolled back automatically since a step.
fn was_reverted(story: &Transcript, since: &StepRecord, until: &StepRecord) -> bool {
    story.happened(since.began..until.after.site.at, |action| {
        action == UserAction::Abort
    }) || story.steps[since.number..=until.number.max(since.number)]
        .iter()
        .chain([until])
        .flat_map(|step| &step.after.history)
        .any(|line| line.at > since.began && line.is_automatic_rollback())
}

fn new_login_stands(story: &Transcript, step: &StepRecord) -> Objection {
    let site = &step.after.site;
    let rotation = last_rotation(story, StorySecret::Users, site.at)?;
    given(
        story.has(ProjectFeature::Login)
            && !site.answers.is_empty()
            && site.login != Some(rotation.number),
    )?;

    Some(if was_reverted(story, rotation, step) {
        "a reverted update brings back an old password"
    } else {
        "the route does not have the newest password"
    })
}

fn new_secret_stands(story: &Transcript, settled: &StepRecord) -> Objection {
    let rotation = last_rotation(story, StorySecret::Key, settled.ended)?;
    let mut servers = AppRole::SERVERS
        .into_iter()
        .flat_map(|role| story.running(role, settled.ended));
    given(story.has(ProjectFeature::Secret) && !settled.after.is_changing())?;
    given(
        servers.any(|server| server.release.is_some() && server.secret != Some(rotation.number)),
    )?;

    let mut history = settled.after.history.iter();
    let overlaps_update = !story.began_soundly(rotation)
        || history.any(|line| line.at > rotation.began && line.is_automatic_update());

    Some(if was_reverted(story, rotation, settled) {
        "a reverted update brings back an old secret"
    } else if settled.after.awaits_promotion && overlaps_update {
        "the old version keeps an old secret during a canary"
    } else {
        "a service does not have the newest secret"
    })
}

/// Returns true if the deployment differed from git before a step. A waiting source hides that.
fn follows_change_by_hand(step: &StepRecord) -> bool {
    let newest = step.before.history.first();

    step.before.source == "differs"
        || step.before.source == "waiting" && !newest.is_some_and(HistoryLine::is_from_git)
}

fn paused_source_stays_paused(story: &Transcript, settled: &StepRecord) -> Objection {
    use UserAction::*;

    settled
        .after
        .history
        .iter()
        .filter(|line| line.is_from_git())
        .find_map(|update| {
            let is_barred = story
                .steps_before(update.at)
                .filter(|step| step.is_accepted() && step.began + seconds(1) < update.at)
                .any(|step| {
                    let since =
                        |wanted| story.happened(step.began..update.at, |action| action == wanted);
                    // A sync deploys the branch once. After a failure, it stays requested.
                    let is_synced = story.steps_before(update.at).any(|sync| {
                        sync.action() == SyncSource
                            && (sync.ended >= update.at || !sync.has_succeeded())
                    });
                    let is_new = story
                        .last(update.at, |action| action == RemoveSource)
                        .is_some()
                        && since(AddSource);

                    match step.action() {
                        RemoveSource | RevokeSourceToken => !since(AddSource),
                        Abort if !step.has_revised() => false,
                        // This undoes a change by hand, and returns to the files of the branch.
                        action
                            if action.goes_back()
                                && follows_change_by_hand(step)
                                && step.after.source != "paused" =>
                        {
                            false
                        }
                        PauseSource | Delete | Rollback | RollbackData | RestoreDeployment
                        | Abort => !since(ResumeSource) && !is_synced && !is_new,
                        _ => false,
                    }
                });
            expect(
                !is_barred || !story.is_calm(update.at..update.at),
                "a source deploys after a person has ended that",
            )
        })
}

/// The same files or image are not deployed twice, which would undo a rollback or a scale.
fn automatic_update_has_news(story: &Transcript, settled: &StepRecord) -> Objection {
    let mut updates = settled
        .after
        .history
        .iter()
        .filter(|line| line.is_automatic_update());
    let newest = updates.next()?;
    let previous = updates.next()?;

    // The previous update may have been decided shortly before the news.
    let since = if newest.is_from_git() {
        story
            .last(previous.at.saturating_sub(seconds(1)), |action| {
                action == UserAction::Commit
            })
            .map_or(previous.at, |commit| commit.began)
    } else {
        // It may also have waited for the end of another change.
        previous.at.saturating_sub(seconds(15))
    };
    let is_news = |action| {
        matches!(
            action,
            UserAction::Edit(_)
                | UserAction::SetVariable
                | UserAction::RemoveVariable
                | UserAction::SyncSource
                | UserAction::RemoveSource
                | UserAction::Delete
        )
    };
    // The previous update may have taken an image that was confirmed before the news.
    let latest = |role, at| {
        let started = story.all(role).filter(|process| process.began < at);
        started.filter_map(ProcessRecord::release_number).max()
    };
    // A release whose migration fails never reaches the site.
    let has_new_release = [AppRole::Web, AppRole::Migrate]
        .into_iter()
        .any(|role| latest(role, settled.ended) > latest(role, newest.at));

    expect(
        story.happened(since..newest.at, is_news) || has_new_release,
        "an automatic update repeats the one before",
    )
}

fn release_was_requested(story: &Transcript, process: &ProcessRecord) -> Objection {
    let release = process.release_number()?;
    let is_request = |step: &StepRecord| {
        // A new service or deployment has no image to keep, so its tag is resolved.
        let resolves_tag = step.action().is_apply()
            && (step.files.is_service_renamed || step.before.status == "deleting");
        story.requested_release(step) == Some(release) || resolves_tag
    };
    let Some(request) = story
        .steps_before(process.began)
        .rfind(|step| is_request(step))
    else {
        return Some("a release runs that no command has asked for");
    };

    let rollback = story.last(process.began, UserAction::goes_back)?;
    let settled = story.last(process.began, |action| action == UserAction::Settle)?;
    let was_removed = rollback.began > request.began
        && rollback.has_succeeded()
        && rollback.before.site.has_release(release)
        && story.steps[rollback.number..]
            .iter()
            .take_while(|step| step.number <= settled.number)
            .any(|step| {
                step.ended < process.began
                    && step.after.is_sound()
                    && !step.after.site.has_release(release)
            });
    expect(
        !was_removed,
        "a release returns after a person has rolled it back",
    )
}
