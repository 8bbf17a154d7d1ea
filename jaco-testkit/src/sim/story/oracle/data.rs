//! Data stays, and has one writer and one history.

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::{HostEvent, UserAction};
use crate::sim::story::script::words::{AppRole, ProjectFeature};
use crate::sim::story::transcript::{
    ProcessExit, ProcessRecord, RowWrite, StepExit, StepRecord, Transcript,
};

pub(super) const DURABILITY_RULES: &[PromiseRule] = &[
    PromiseRule::Write(rows_stay),
    PromiseRule::Write(new_volume_is_chosen),
    PromiseRule::Effect(restore_has_stated_time),
    PromiseRule::End(migration_is_not_interrupted),
];

pub(super) const WRITER_RULES: &[PromiseRule] = &[
    PromiseRule::Start(writer_is_alone),
    PromiseRule::Start(old_migration_stays_out),
];

/// Decides whether the data that a write finds may differ from what the previous one has left.
type Exemption = fn(&Transcript, usize, &RowWrite) -> bool;

/// The only excuses for other data, each with the words of promise 3 that allow it.
const EXEMPTIONS: [(&str, Exemption); 3] = [
    ("a person chose that, in a command", is_chosen_by_command),
    ("a person chose that, in a file", is_chosen_failover),
    ("docker compose would have kept", is_undetectable_old_disk),
];

fn rows_stay(story: &Transcript, row: usize) -> Objection {
    let previous = previous_write(story, row)?;
    given(has_other_data(story, row))?;
    given(
        !EXEMPTIONS
            .iter()
            .any(|(_, applies)| applies(story, row, previous)),
    )?;

    Some(match story.writes[row].found.last_row {
        Some(_) => "the database continues from older data",
        None => "the database starts empty",
    })
}

/// A command that has not succeeded may continue after it returns, but changes the data once.
fn is_chosen_by_command(story: &Transcript, row: usize, previous: &RowWrite) -> bool {
    let write = &story.writes[row];
    let is_first_change_since = |step: &StepRecord| {
        !(0..row).any(|other| story.writes[other].at > step.began && has_other_data(story, other))
    };

    story.steps_before(write.at).any(|step| {
        let is_pending = !step.has_succeeded()
            && step.exit != StepExit::Refused
            && (step.action() == UserAction::RemoveVolume) == write.found.last_row.is_none()
            && is_first_change_since(step);
        step.action().replaces_data() && (step.ended >= previous.at || is_pending)
    })
}

/// `promote_after` accepts the loss of the writes since the last copy, and so does the answer to
/// the question of a recovery.
fn is_chosen_failover(story: &Transcript, row: usize, _: &RowWrite) -> bool {
    let write = &story.writes[row];
    let promotes = |action| match action {
        UserAction::Host(HostEvent::PowerOff(_) | HostEvent::OldDisk(_)) => {
            story.has(ProjectFeature::PromoteAfter)
        }
        UserAction::Host(HostEvent::Recover(_)) => story.has(ProjectFeature::Standby),
        _ => false,
    };

    write.found.last_row.is_some_and(|kept| {
        story.last(write.at, promotes).is_some() && !story.is_calm(story.writes[kept].at..write.at)
    })
}

/// Nothing reveals an old disk that is newer than the last copy, which needs the standby's host.
fn is_undetectable_old_disk(story: &Transcript, row: usize, previous: &RowWrite) -> bool {
    let write = &story.writes[row];

    let Some(kept) = write.found.last_row else {
        return false;
    };
    let lacked_standby = |step: &StepRecord| {
        step.began >= story.writes[kept].at
            && !step
                .before
                .hosts_off
                .is_disjoint(&step.before.standby_hosts)
    };

    story.happened(previous.at..write.at, |action| {
        matches!(action, UserAction::Host(HostEvent::OldDisk(_)))
    }) && story.steps_before(write.at).any(lacked_standby)
}

fn previous_write(story: &Transcript, row: usize) -> Option<&RowWrite> {
    let is_renamed = story.writes[row].is_volume_renamed;

    story.writes[..row]
        .iter()
        .rfind(|other| other.is_volume_renamed == is_renamed)
}

/// Returns true if a write does not find the row that the previous one has left.
fn has_other_data(story: &Transcript, row: usize) -> bool {
    previous_write(story, row)
        .is_some_and(|previous| story.writes[row].found.last_row != previous.left.last_row)
}

/// An apply prints a notice about the volume that it leaves behind. A commit has no such output.
fn new_volume_is_chosen(story: &Transcript, row: usize) -> Objection {
    let write = &story.writes[row];
    given(write.is_volume_renamed && write.found.last_row.is_none())?;

    let is_chosen = story
        .steps_before(write.at)
        .any(|step| step.action().is_apply() && step.files.is_volume_renamed);
    expect(
        is_chosen,
        "the database moves to an empty volume without a warning",
    )
}

fn restore_has_stated_time(
    story: &Transcript,
    change: &StepRecord,
    settled: &StepRecord,
) -> Objection {
    given(
        change.action().replaces_data()
            && change.has_succeeded()
            && story.ran_alone(change)
            && !change.files.is_volume_renamed,
    )?;
    let stated = change.output.data_at?;
    let database = story.running(AppRole::Db, settled.ended).next()?;
    if database.began < change.began {
        return Some("a restore succeeds, but the data is the same");
    }

    let margin = seconds(2);
    let earliest = story.data(stated.saturating_sub(margin))?.last_row;
    let latest = story.data(stated + margin)?.last_row;
    given(
        !story.happened(
            stated.saturating_sub(seconds(10))..stated,
            UserAction::replaces_data,
        ) && story.count(AppRole::Db, stated) > 0,
    )?;

    expect(
        (earliest..=latest).contains(&database.found?.last_row),
        "a restore has other data than it states",
    )
}

fn migration_is_not_interrupted(story: &Transcript, run: &ProcessRecord) -> Objection {
    given(run.role == AppRole::Migrate && story.is_calm(run.began..run.ended))?;
    given(story.data(run.ended)?.half_migrated == run.release_number())?;

    let is_chosen = |action: UserAction| {
        matches!(action, UserAction::Abort | UserAction::Delete) || action.replaces_data()
    };
    given(!story.happened(run.began.saturating_sub(seconds(3))..run.ended, is_chosen))?;

    match run.exit {
        Some(ProcessExit::LostDatabase) => Some("the database stops during a migration"),
        // The files have set a time limit.
        None if story.has(ProjectFeature::Verify) && run.ended > run.began + seconds(30) => None,
        None => Some("a migration is stopped halfway"),
        Some(_) => None,
    }
}

fn writer_is_alone(story: &Transcript, process: &ProcessRecord) -> Objection {
    given(story.count(process.role, process.began) > 1)?;

    match process.role {
        AppRole::Db => Some("two databases run at once"),
        AppRole::Migrate => Some("two migrations run at once"),
        _ => None,
    }
}

fn old_migration_stays_out(story: &Transcript, run: &ProcessRecord) -> Objection {
    let schema = run.found?.schema;
    given(run.role == AppRole::Migrate && Some(schema) > run.release_number())?;

    // A person who deploys old files asks for their migration too. A new secret or a start
    // retries it.
    let is_retry = story.happened(run.began.saturating_sub(seconds(3))..run.began, |action| {
        matches!(action, UserAction::SetSecret(_) | UserAction::Start(_))
    });
    let is_requested = story.steps_before(run.began).any(|step| {
        let deploys = step.action().is_apply() || step.action().deploys_branch();
        deploys
            && (step.ended + seconds(30) > run.began
                || is_retry
                    && step.after.revision() == step.output.revision
                    && !step.has_succeeded())
            && story
                .requested_release(step)
                .is_none_or(|release| Some(release) == run.release_number())
            && !step.is_setup
    });
    expect(is_requested, "an old migration runs on a newer schema")
}
