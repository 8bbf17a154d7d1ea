use std::cmp::Reverse;
use std::sync::Arc;

use super::records::retire_replica;
use crate::v3::cluster::deleted::{DeletedHistory, DeletionRecord, unnamed_volumes};
use crate::v3::cluster::deployment::{Deployment, Phase};
use crate::v3::cluster::state::ClusterState;
use crate::v3::codec::records::RecordKind;
use crate::v3::id::DeploymentName;
use crate::v3::images::reference::Digest;

const MAX_DELETED: usize = 64;

pub(super) fn keep(state: &mut ClusterState, mut deployment: Deployment) {
    // A failed apply after a deletion must not replace the releases that have served.
    let is_worse = !deployment.has_ever_served()
        && state
            .deleted(&deployment.name)
            .is_ok_and(|earlier| earlier.has_ever_served());
    if is_worse || !deployment.name.is_ordinary() || !state.enter_format_3() {
        return;
    }

    let mut lasting = deployment.lasting_revisions();
    lasting.extend([deployment.current, deployment.revision_to_undelete().number]);
    deployment.revisions = deployment
        .revisions
        .into_iter()
        .filter(|(number, _)| lasting.contains(number))
        .collect();
    deployment.rollouts.clear();
    deployment.one_offs.clear();
    deployment.scheduled.clear();
    deployment.failed_runs.clear();

    let specs = || deployment.revisions.values().map(|revision| &revision.spec);
    let record = DeletionRecord {
        at: state.clock,
        unnamed_volumes: unnamed_volumes(state, &deployment),
        blobs: specs()
            .flat_map(|spec| &spec.contents)
            .filter(|(_, content)| content.bytes().is_none())
            .map(|(hash, _)| hash.clone())
            .collect(),
        images: specs()
            .flat_map(|spec| spec.services.values())
            .filter(|service| matches!(service.container.digest, Some(Digest::Loaded(_))))
            .map(|service| service.container.reference())
            .collect(),
    };

    let name = deployment.name.clone();
    state.remove_unreadable_records(RecordKind::Deletion);
    state.store_record(name.as_str(), &record);
    state.store_record(name.as_str(), &DeletedHistory(Arc::new(deployment)));
    expire(state);
}

pub(super) fn expire(state: &mut ClusterState) {
    let mut records = state.records::<DeletionRecord>();
    records.sort_by_key(|(_, record)| Reverse(record.at));

    for (rank, (name, record)) in records.iter().enumerate() {
        if rank >= MAX_DELETED || record.has_expired(state.clock) {
            forget(state, name);
        }
    }
}

pub(super) fn revive(state: &mut ClusterState, name: &DeploymentName) {
    if !state.deployments.contains_key(name)
        && let Ok(mut deployment) = state.deleted(name)
    {
        forget(state, name.as_str());
        Arc::make_mut(&mut deployment).ran_whole = None;
        state.deployments.insert(name.clone(), deployment);
    }
}

pub(super) fn start_over(state: &mut ClusterState, name: &DeploymentName) {
    let is_deleted = state
        .deployments
        .get(name)
        .is_some_and(|deployment| deployment.deleting);

    if is_deleted && state.enter_format_3() {
        let deployment = Arc::make_mut(&mut state.deployments[name]);
        deployment.maintenance = None;
        deployment.ran_whole = None;
    }
}

pub(super) fn retire_unnamed_users(state: &mut ClusterState, name: &DeploymentName) {
    let deleting = state.deployments.get(name).filter(|found| found.deleting);
    let Some(deployment) = deleting.cloned().filter(|_| state.enter_format_3()) else {
        return;
    };

    for replica in deployment.replicas.values() {
        let observed = &replica.observed;
        let may_have_volume = !observed.volumes.is_empty() || observed.container_id.is_none();

        if replica.phase == Phase::Active && may_have_volume {
            retire_replica(state, replica);
        }
    }
}

fn forget(state: &mut ClusterState, name: &str) {
    state.remove_record::<DeletionRecord>(name);
    state.remove_record::<DeletedHistory>(name);
}
