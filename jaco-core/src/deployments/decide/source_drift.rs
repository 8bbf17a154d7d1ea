//! Notes when a deployment departs from the files that its source applied.

use crate::cluster::deployment::{Deployment, RevisionCause};
use crate::cluster::sources::{SourceDrift, SourceRecord};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Identity};

/// Updates the record after a new revision.
pub(crate) fn after_revision(state: &mut ClusterState, deployment: &Deployment) {
    let name = &deployment.name;
    let Some(mut record) = state.sources.get(name).cloned() else {
        return;
    };
    let revision = deployment.revision();
    let applied = record.applied.as_ref().map(|(_, number)| *number);

    // A sync that still waits for its server must not undo this rollback later.
    if deployment.is_rolled_back() && record.is_forced {
        record.is_forced = false;
        record.step = state.index;
    }

    if applied.is_some_and(|applied| has_files_of(deployment, applied)) {
        record.drift = None;
    } else if departs_from_files(&revision.cause) {
        record.drift.get_or_insert(SourceDrift {
            cause: revision.cause.clone(),
            by: revision.identity.clone(),
            at: revision.at,
        });
    }

    let is_by_hand = matches!(revision.cause, RevisionCause::Apply)
        && revision.edit().is_none()
        && revision.identity != Identity::of_source(&deployment.name);
    if is_by_hand && record.commit.is_some() && !record.is_paused {
        record.is_overtaken = true;
        record.failure = None;
        record.is_forced = false;
        record.step = state.index;
    }

    state.sources.insert(name.clone(), record);

    if matches!(revision.cause, RevisionCause::Scale { replicas: 0, .. }) {
        cancel_poll(state, &deployment.name);
    }
    if deployment.is_rolled_back() && revision.identity != Identity::system() {
        after_manual_rollback(state, &deployment.name);
    }
}

/// Returns true if the current revision has the files and the sizes of an applied one. A moved tag
/// or a new variable does not count.
fn has_files_of(deployment: &Deployment, applied: u64) -> bool {
    let kept = deployment.revisions.get(&applied);
    let files = kept.map_or(applied, |_| deployment.release_of(applied).files);

    let record = deployment.release();
    kept.is_some_and(|kept| kept.spec == *deployment.spec())
        || record.files == files && record.sizes.is_empty()
}

/// Rejects the outcome of a poll or a sync that began before a stop or maintenance.
pub(super) fn cancel_poll(state: &mut ClusterState, name: &DeploymentName) {
    if let Some(mut record) = state.sources.get(name).cloned() {
        record.is_forced = false;
        record.step = state.index;
        state.sources.insert(name.clone(), record);
    }
}

fn departs_from_files(cause: &RevisionCause) -> bool {
    match cause {
        RevisionCause::Apply
        | RevisionCause::Scale { .. }
        | RevisionCause::Rollback(_)
        | RevisionCause::Restore => true,
        RevisionCause::ImageUpdate
        | RevisionCause::Restart(_)
        | RevisionCause::Undelete(_)
        | RevisionCause::NewFile { .. } => false,
    }
}

/// Pauses a source whose files an operator has rolled back or aborted. A commit that waits for its
/// image, or a new variable, would bring the bad version back.
pub(crate) fn after_manual_rollback(state: &mut ClusterState, name: &DeploymentName) {
    let record = state.sources.get(name).cloned();
    if let Some(record) = record.filter(|record| record.drift.is_some()) {
        pause(state, name, record);
    }
}

/// Pauses a source even if its files run, since its next commit may have the undone migration.
pub(crate) fn after_data_rollback(state: &mut ClusterState, name: &DeploymentName) {
    if let Some(record) = state.sources.get(name).cloned() {
        pause(state, name, record);
    }
}

fn pause(state: &mut ClusterState, name: &DeploymentName, mut record: SourceRecord) {
    record.is_paused = true;
    record.failure = None;
    record.step = state.index;
    state.sources.insert(name.clone(), record);
}
