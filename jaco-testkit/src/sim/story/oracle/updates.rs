//! An update runs as configured: after its migration, behind its canary, and without an outage.

use std::collections::BTreeSet;

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::UserAction;
use crate::sim::story::script::words::{AppRole, CANARY_SECONDS, ProjectFeature};
use crate::sim::story::transcript::{ProcessRecord, StepRecord, Transcript};

pub(super) const RULES: &[PromiseRule] = &[
    PromiseRule::Start(code_follows_its_migration),
    PromiseRule::Start(migration_has_one_attempt),
    PromiseRule::Effect(canary_holds),
    PromiseRule::Effect(good_update_has_no_outage),
    PromiseRule::Settled(canary_keeps_old_version),
    PromiseRule::Settled(versions_are_not_mixed),
];

fn code_follows_its_migration(story: &Transcript, process: &ProcessRecord) -> Objection {
    let release = process.release_number()?;
    given(story.migrates() && process.found?.schema < release)?;
    let was_migrated = story
        .writes
        .iter()
        .any(|write| write.at < process.began && write.left.schema >= release);

    // The containers of a deleted deployment may still be stopping.
    let is_first_deploy = story.running(AppRole::Web, process.began).all(|web| {
        story.happened(web.began..process.began, |action| {
            action == UserAction::Delete
        })
    });
    let waits_in_an_update = match process.role {
        AppRole::Worker | AppRole::Api => true,
        AppRole::Report => story.has(ProjectFeature::PreStart),
        _ => false,
    };

    match process.role {
        AppRole::Web if was_migrated => {
            Some("a release starts on data that has lost its migration")
        }
        AppRole::Web => Some("a release starts before its migration has passed"),
        _ if !waits_in_an_update => None,
        _ if was_migrated => Some("a worker starts on data that has lost its migration"),
        _ if is_first_deploy => Some("a worker starts before the migration of a first deploy"),
        AppRole::Report => Some("a scheduled job starts before its migration has passed"),
        _ => Some("a worker starts before its migration has passed"),
    }
}

fn migration_has_one_attempt(story: &Transcript, run: &ProcessRecord) -> Objection {
    given(run.role == AppRole::Migrate && story.has(ProjectFeature::PreStart))?;

    let attempts = story
        .all(AppRole::Migrate)
        .filter(|other| other.release == run.release && other.began <= run.began);
    let requests = story.steps_before(run.began).filter(|step| {
        Some(step.files.release.number) >= run.release_number()
            && story.is_change(step.action())
            && !matches!(step.action(), UserAction::Host(_))
    });

    // Older data has to be migrated again.
    let setbacks = story.writes.windows(2).filter(|pair| {
        pair[1].at < run.began
            && Some(pair[0].left.schema) >= run.release_number()
            && Some(pair[1].found.schema) < run.release_number()
    });
    expect(
        attempts.count() <= requests.count() + setbacks.count(),
        "a migration runs more often than it was requested",
    )
}

fn canary_holds(story: &Transcript, change: &StepRecord, settled: &StepRecord) -> Objection {
    given(
        story.has(ProjectFeature::Canary)
            && story.began_soundly(change)
            && !change.files.is_service_renamed,
    )?;
    let new = story
        .requested_release(change)
        .filter(|new| !change.before.site.has_release(*new))?;

    let first = story
        .visits(change.began..settled.ended)
        .find(|visit| visit.has_release(new))?
        .at;
    let end = if story.has(ProjectFeature::TimedCanary) {
        settled.ended.min(first + seconds(CANARY_SECONDS - 3))
    } else {
        settled.ended
    };
    let served: Vec<u32> = story
        .visits(first..end)
        .flat_map(|visit| visit.served.clone())
        .collect();
    given(served.len() >= 100)?;

    // The files ask for a tenth. By its replicas, the canary would get a quarter or more.
    let share = served.iter().filter(|release| **release == new).count() * 100 / served.len();
    expect(share < 24, "a canary gets more than its share").or(expect(
        share > 0 || !change.files.works(),
        "a canary gets no requests",
    ))
}

/// Whatever happens during a canary, only a promotion sends all clients to its release.
fn canary_keeps_old_version(story: &Transcript, settled: &StepRecord) -> Objection {
    given(
        story.has(ProjectFeature::Canary)
            && !story.has(ProjectFeature::TimedCanary)
            && !settled.files.is_service_renamed,
    )?;
    let release = settled
        .after
        .site
        .release()
        .filter(|release| *release > 1)?;
    let written = story
        .steps
        .iter()
        .find(|step| step.files.release.number == release)?
        .began;
    given(
        story.is_calm(written..settled.ended)
            && story
                .last(settled.ended, |action| action.stops(AppRole::Web))
                .is_none(),
    )?;

    // During a restore, there is no old version next to which a canary could serve.
    given(!story.steps_before(settled.ended).any(|step| {
        story.requested_release(step) == Some(release) && step.before.site.answers.is_empty()
    }))?;

    expect(
        story.happened(written..settled.ended, |action| {
            action == UserAction::Promote
        }),
        "a canary gets all clients without a promotion",
    )
}

fn good_update_has_no_outage(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    let is_update = story.requested_release(change).is_some()
        || matches!(
            change.action(),
            UserAction::Restart(_) | UserAction::SetSecret(_)
        );
    given(is_update && story.began_soundly(change))?;

    // A restart keeps the container with its files, so requests for the only one have to wait.
    let restarts_only_replica = matches!(change.action(), UserAction::Restart(_))
        && story.count(AppRole::Web, change.began) == 1;
    let may_have_gap = restarts_only_replica
        || story.has(ProjectFeature::StopFirst)
        || story.has(ProjectFeature::HostFile)
        || story.all(AppRole::Web).any(|web| {
            web.ended > change.began && web.exit.is_some() && story.has(ProjectFeature::Healthcheck)
        });
    let had_quorum = story.count(AppRole::Member, change.began) == 3;

    story.visits(change.began..settled.ended).find_map(|visit| {
        expect(
            may_have_gap || !visit.answers.is_empty(),
            "an update leaves the site without a replica",
        )
        .or(expect(
            !had_quorum || story.count(AppRole::Member, visit.at) >= 2,
            "an update stops two members of a group",
        ))
    })
}

fn versions_are_not_mixed(story: &Transcript, settled: &StepRecord) -> Objection {
    given(settled.after.is_active() && story.is_calm(settled.began..settled.ended))?;

    let releases: BTreeSet<u32> = AppRole::SERVERS
        .into_iter()
        .flat_map(|role| story.running(role, settled.ended))
        .filter_map(ProcessRecord::release_number)
        .collect();
    expect(
        releases.len() <= 1,
        "an active deployment runs two releases",
    )
}
