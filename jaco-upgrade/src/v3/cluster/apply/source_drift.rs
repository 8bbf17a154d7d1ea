use crate::v3::cluster::deployment::{Deployment, RevisionCause};
use crate::v3::cluster::sources::{SourceDrift, SourceRecord};
use crate::v3::cluster::state::ClusterState;
use crate::v3::id::{DeploymentName, Identity};

pub(super) fn after_revision(state: &mut ClusterState, deployment: &Deployment) {
    let name = deployment.name.as_str();
    let Some(mut record) = state.record::<SourceRecord>(name) else {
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
    } else if departs_from_files(revision.cause()) {
        record.drift.get_or_insert(SourceDrift {
            cause: revision.cause.clone(),
            by: revision.identity.clone(),
            at: revision.at,
        });
    }

    let is_by_hand = matches!(revision.cause(), RevisionCause::Apply)
        && revision.edit().is_none()
        && revision.identity != Identity::of_source(&deployment.name);
    if is_by_hand && record.commit.is_some() && !record.is_paused && state.enter_format_3() {
        record.is_overtaken = true;
        record.failure = None;
        record.is_forced = false;
        record.step = state.index;
    }

    state.store_record(name, &record);

    if matches!(revision.cause(), RevisionCause::Scale { replicas: 0, .. }) {
        cancel_poll(state, &deployment.name);
    }
    if deployment.is_rolled_back() && revision.identity != Identity::system() {
        after_manual_rollback(state, &deployment.name);
    }
}

fn has_files_of(deployment: &Deployment, applied: u64) -> bool {
    let kept = deployment.revisions.get(&applied);
    let files = kept.map_or(applied, |_| deployment.release_of(applied).files);

    kept.is_some_and(|kept| kept.spec == *deployment.spec())
        || deployment
            .revision()
            .stored_release()
            .is_some_and(|record| record.files == files && record.sizes.is_empty())
}

pub(super) fn cancel_poll(state: &mut ClusterState, name: &DeploymentName) {
    if let Some(mut record) = state.record::<SourceRecord>(name.as_str())
        && state.enter_format_3()
    {
        record.is_forced = false;
        record.step = state.index;
        state.store_record(name.as_str(), &record);
    }
}

fn departs_from_files(cause: RevisionCause<'_>) -> bool {
    match cause {
        RevisionCause::Apply | RevisionCause::Scale { .. } | RevisionCause::Rollback(_) => true,
        RevisionCause::ImageUpdate
        | RevisionCause::Restart(_)
        | RevisionCause::Undelete(_)
        | RevisionCause::NewFile { .. }
        | RevisionCause::Other(_) => false,
    }
}

pub(super) fn after_manual_rollback(state: &mut ClusterState, name: &DeploymentName) {
    let record = state.record::<SourceRecord>(name.as_str());
    if let Some(record) = record.filter(|record| record.drift.is_some()) {
        pause(state, name, record);
    }
}

pub(super) fn after_data_rollback(state: &mut ClusterState, name: &DeploymentName) {
    if let Some(record) = state.record(name.as_str())
        && state.enter_format_3()
    {
        pause(state, name, record);
    }
}

fn pause(state: &mut ClusterState, name: &DeploymentName, mut record: SourceRecord) {
    record.is_paused = true;
    record.failure = None;
    record.step = state.index;
    state.store_record(name.as_str(), &record);
}
