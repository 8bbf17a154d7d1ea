//! There is a way back: to the last release that served, and to its data.

use std::time::Duration;

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::{HostEvent, UserAction};
use crate::sim::story::script::words::{AppRole, ProjectFeature, Quality, StoryToken};
use crate::sim::story::transcript::{
    ProcessExit, ProcessRecord, SiteAnswer, StepExit, StepRecord, Survey, Transcript,
};

pub(super) const RULES: &[PromiseRule] = &[
    PromiseRule::Effect(bad_release_goes_back),
    PromiseRule::Effect(abort_goes_back),
    PromiseRule::Effect(rollback_steps_back),
    PromiseRule::Effect(rollback_keeps_variables),
    PromiseRule::Effect(rollback_avoids_bad_releases),
    PromiseRule::Effect(undelete_brings_all_back),
    PromiseRule::Exit(rollback_is_available),
    PromiseRule::Exit(undo_gives_usable_data),
    PromiseRule::Exit(undo_removes_the_migration),
    PromiseRule::Settled(data_is_saved),
    PromiseRule::Settled(served_release_is_not_skipped),
];

fn bad_release_goes_back(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    story.requested_release(change)?;
    given(story.began_soundly(change) && !story.has(ProjectFeature::PauseOnFailure))?;
    given(story.is_only_update(change, settled))?;

    // The canary of an earlier image holds this one back.
    let site = &settled.after.site;
    let is_earlier = |answer: &SiteAnswer| {
        answer.release < change.files.release.number
            && !change.before.site.has_release(answer.release)
    };
    given(!(settled.after.awaits_promotion && site.answers.iter().any(is_earlier)))?;

    // A migration does nothing on a newer schema, so it cannot fail there.
    let has_work = story
        .data(change.began)
        .is_none_or(|data| data.schema < change.files.release.number);
    let is_evident = match change.files.release.quality {
        Quality::FailingMigration | Quality::HangingMigration if !has_work => false,
        Quality::CrashingWeb => true,
        Quality::FailingMigration => story.migrates(),
        Quality::HangingMigration => {
            story.has(ProjectFeature::PreStart) && story.has(ProjectFeature::Verify)
        }
        Quality::CrashingWorker => story.count(AppRole::Worker, change.began) > 0,
        Quality::FailingVerify => {
            story.has(ProjectFeature::Verify) && !settled.after.awaits_promotion
        }
        Quality::FailingWeb => story
            .visits(change.began..settled.ended)
            .all(|visit| !visit.is_in_maintenance),
        _ => false,
    };
    given(is_evident)?;

    // The variables of a failed update stay.
    let code = |at| {
        let web = story.running(AppRole::Web, at).last()?;
        Some((web.release, web.setting))
    };
    let is_back = settled.after.site.works() && code(settled.ended) == code(change.began);
    if change.files.release.quality == Quality::FailingWeb {
        return expect(is_back, "a release that answers 500 is not rolled back");
    }
    expect(
        is_back,
        "a failed update does not return to what served before",
    )
}

fn abort_goes_back(story: &Transcript, change: &StepRecord, settled: &StepRecord) -> Objection {
    given(change.action() == UserAction::Abort && change.before.awaits_promotion)?;
    let old = story
        .running(AppRole::Web, change.began)
        .map(ProcessRecord::release_number)
        .min()?;
    given(!story.may_have_stopped_server(settled.ended))?;

    let is_interrupted = was_interrupted(story, old, change.began);
    let release = settled.after.site.release();
    expect(
        (release == old || is_interrupted && release.is_some() && release < old)
            && !settled.after.awaits_promotion,
        "an abort does not return to the old version",
    )
}

/// Returns true if a later release has ended the rollout of one. That has then not served, and the
/// version before it returns.
fn was_interrupted(story: &Transcript, release: Option<u32>, at: Duration) -> bool {
    story
        .steps_before(at)
        .filter(|step| {
            let requested = story.requested_release(step);
            requested > release
                || requested == release
                    && release.is_some_and(|it| step.before.site.has_release(it))
        })
        .any(|step| step.before.is_changing())
}

/// Returns the deploy that a rollback must undo: the last one, if it replaced a working release.
/// Attempts that have failed since then do not count.
fn undone_deploy<'a>(story: &'a Transcript, rollback: &StepRecord) -> Option<&'a StepRecord> {
    given(
        matches!(
            rollback.action(),
            UserAction::Rollback | UserAction::RollbackData
        ) && rollback.before.is_active(),
    )?;
    let current = rollback.before.site.release()?;

    let deploy = story.steps_before(rollback.began).rfind(|step| {
        let action = step.action();
        let is_failed_attempt = rollback.action() == UserAction::Rollback
            && !step.files.works()
            && story.requested_release(step) > Some(current);
        let is_operation = matches!(
            action,
            UserAction::Scale(_, 1..)
                | UserAction::Restart(_)
                | UserAction::Promote
                | UserAction::SetSecret(_)
        );
        story.is_change(action) && !is_operation && !is_failed_attempt
    })?;

    given(
        story.requested_release(deploy) == Some(current)
            && story.began_soundly(deploy)
            && !deploy.before.site.has_release(current),
    )?;
    given(story.is_only_update(deploy, rollback))?;
    Some(deploy)
}

fn rollback_steps_back(story: &Transcript, change: &StepRecord, settled: &StepRecord) -> Objection {
    let deploy = undone_deploy(story, change)?;
    if settled.after.site.release() == change.before.site.release() {
        return Some("a rollback keeps the release");
    }

    let old = story.running(AppRole::Web, deploy.began).last()?;
    let is_back = story
        .running(AppRole::Web, settled.ended)
        .last()
        .is_some_and(|web| web.release == old.release && web.setting == old.setting);
    expect(
        is_back && settled.after.site.works(),
        "a rollback does not return to what served before",
    )
}

fn rollback_keeps_variables(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    given(change.action().goes_back())?;
    given(story.began_soundly(change) && settled.after.is_sound())?;
    let old = story.running(AppRole::Web, change.began).last()?;
    let new = story.running(AppRole::Web, settled.ended).last()?;

    expect(
        new.variable == old.variable,
        "a rollback brings back an old variable",
    )
}

fn rollback_avoids_bad_releases(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    given(matches!(
        change.action(),
        UserAction::Rollback | UserAction::RollbackData
    ))?;

    story
        .all(AppRole::Web)
        .filter(|web| (change.began + seconds(1)..settled.ended).contains(&web.began))
        .find_map(|web| {
            let release = web.release?;
            given(!change.before.site.has_release(release.number) && change.before.is_active())?;
            let first_served = |number| {
                story
                    .visits(Duration::ZERO..change.began)
                    .position(|visit| visit.release() == Some(number))
            };
            let has_served = first_served(release.number).is_some();
            let current = change.before.site.release()?;

            let has_failed = story.processes.iter().any(|process| {
                process.release == web.release
                    && process.ended < change.began
                    && process.exit == Some(ProcessExit::Failed)
            });

            expect(
                has_served || !has_failed,
                "a rollback deploys a release that has failed",
            )
            .or(expect(
                has_served,
                "a rollback deploys a release that never served",
            ))
            .or(expect(
                release.number < current || first_served(release.number) < first_served(current),
                "a rollback goes forward",
            ))
        })
}

fn undelete_brings_all_back(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    given(change.action() == UserAction::Undelete)?;
    let delete = story.last(change.began, |action| story.is_change(action))?;
    given(
        delete.action() == UserAction::Delete
            && story.began_soundly(delete)
            && story.is_calm(delete.began..settled.ended),
    )?;

    let site = &settled.after.site;
    let is_switched = story.happened(
        delete.began.saturating_sub(seconds(1))..settled.ended,
        |action| matches!(action, UserAction::Maintenance(_)),
    );
    expect(
        is_switched || site.is_in_maintenance == delete.before.site.is_in_maintenance,
        "an undelete switches maintenance",
    )
    .or(expect(
        site.works() && story.version(settled.ended) == story.version(delete.began),
        "an undelete does not return to what served before",
    ))
    .or(expect(
        story.counts(settled.ended) == story.counts(delete.began),
        "an undelete changes the number of replicas",
    ))
}

fn rollback_is_available(story: &Transcript, step: &StepRecord) -> Objection {
    given(
        step.exit == StepExit::Refused
            && step.typed.token == StoryToken::Admin
            && story.ran_alone(step),
    )?;
    undone_deploy(story, step)?;

    // After a failed attempt, the user has to choose among the snapshots.
    let has_one_snapshot = story.has(ProjectFeature::OnUpdate)
        && story.migrates()
        && step.before.saved_data.len() <= 1;
    expect(
        step.action() == UserAction::RollbackData && !has_one_snapshot,
        "a rollback to the last release is refused",
    )
}

fn undo_gives_usable_data(story: &Transcript, step: &StepRecord) -> Objection {
    given(
        step.action() == UserAction::RollbackData && step.has_succeeded() && story.ran_alone(step),
    )?;

    // A person may have restored a backup that was half migrated.
    let restored = story.last(step.began, |action| {
        matches!(
            action,
            UserAction::RestoreVolume | UserAction::RestoreDeployment
        )
    });
    given(
        restored
            .and_then(|restore| story.data(restore.ended)?.half_migrated)
            .is_none(),
    )?;

    // Only a database that runs shows its data.
    expect(
        story.count(AppRole::Db, step.ended) == 0
            || story.data(step.ended)?.half_migrated.is_none(),
        "`rollback --data` restores half-migrated data",
    )
    .or(expect(
        !step.after.site.answers.is_empty() || step.before.site.answers.is_empty(),
        "`rollback --data` stops the site",
    ))
}

fn undo_removes_the_migration(story: &Transcript, step: &StepRecord) -> Objection {
    given(
        step.action() == UserAction::RollbackData && step.has_succeeded() && story.ran_alone(step),
    )?;
    undone_deploy(story, step)?;

    let undone = step.before.site.release()?;
    let web = story.running(AppRole::Web, step.ended).last()?;
    given(story.migrates() && web.began > step.began && web.release_number()? < undone)?;

    expect(
        web.found?.schema < undone,
        "`rollback --data` restores data that has the migration",
    )
}

/// The snapshot from before the last migration that began on intact data is on offer.
fn data_is_saved(story: &Transcript, settled: &StepRecord) -> Objection {
    given(
        story.has(ProjectFeature::OnUpdate)
            && !settled.after.status.is_empty()
            && !settled.files.is_volume_renamed,
    )?;
    let migration = story.writes.iter().rfind(|write| {
        write.at < settled.ended
            && write.found.schema > 0
            && write.found.half_migrated.is_none()
            && write.left.half_migrated.is_some()
    })?;
    let intact_since = story
        .writes
        .iter()
        .find(|write| write.left.schema == migration.found.schema)?
        .at;
    given(!story.happened(migration.at..settled.ended, |action| {
        action.replaces_data() || action == UserAction::Delete
    }))?;

    // A survivor that was off has missed changes, and JACO reports that.
    given(!story.steps_before(settled.ended).any(|step| {
        matches!(step.action(), UserAction::Host(HostEvent::Recover(_)))
            && !step.before.hosts_off.is_empty()
    }))?;

    let period = intact_since.saturating_sub(seconds(1))..migration.at;
    let is_offered = |survey: &Survey| survey.saved_data.iter().any(|at| period.contains(at));
    given(!is_offered(&settled.after))?;

    let steps = &story.steps[..settled.number];
    let first_offer = steps
        .iter()
        .find(|step| step.ended > migration.at && is_offered(&step.after));
    let was_queued = steps.iter().any(|step| {
        step.began < intact_since && story.requested_release(step) == migration.left.half_migrated
    });

    Some(match first_offer {
        Some(offer) if settled.after.revision()? >= offer.after.revision()? + 7 => {
            "many revisions displace the data from before a migration"
        }
        Some(_) => "the data from before a migration is no longer offered",
        None if was_queued => "a snapshot does not wait for the migration before it",
        None => "a migration has no snapshot of the data before it",
    })
}

fn served_release_is_not_skipped(story: &Transcript, settled: &StepRecord) -> Objection {
    let earlier = story.last(settled.began, |action| action == UserAction::Settle)?;
    given(earlier.after.site.works() && !earlier.after.awaits_promotion)?;
    given(
        earlier.after.is_active()
            || !was_interrupted(story, earlier.after.site.release(), earlier.ended),
    )?;
    given(
        story.is_calm(earlier.began..earlier.ended) && !story.has(ProjectFeature::PauseOnFailure),
    )?;
    given(!story.happened(earlier.ended..settled.ended, |action| {
        action.goes_back() || action.deploys_branch() || action == UserAction::Undelete
    }))?;

    expect(
        settled.after.site.release()? >= earlier.after.site.release()?,
        "an automatic rollback skips the last release that served",
    )
}
