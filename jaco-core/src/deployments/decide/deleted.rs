//! Keeps the revisions of a deleted deployment for a week.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::cluster::deleted::DeletionRecord;
use crate::cluster::deployment::Deployment;

use crate::cluster::state::ClusterState;
use crate::id::DeploymentName;

/// Maximum number of deleted deployments that are kept. The oldest goes first.
const MAX_DELETED: usize = 64;

/// Stores a deployment whose last container is gone.
pub(super) fn keep(state: &mut ClusterState, mut deployment: Deployment) {
    // A failed apply after a deletion must not replace the releases that have served.
    let is_worse = !deployment.has_ever_served()
        && state
            .deleted(&deployment.name)
            .is_ok_and(|earlier| earlier.has_ever_served());
    if is_worse || !deployment.name.is_ordinary() {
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

    let name = deployment.name.clone();
    let record = DeletionRecord {
        at: state.clock,

        deployment: Arc::new(deployment),
    };
    state.deleted.insert(name, record);
    expire(state);
}

pub(crate) fn expire(state: &mut ClusterState) {
    let mut records = Vec::from_iter(state.deleted.clone());
    records.sort_by_key(|(_, record)| Reverse(record.at));

    for (rank, (name, record)) in records.iter().enumerate() {
        if rank >= MAX_DELETED || record.has_expired(state.clock) {
            state.deleted.remove(name);
        }
    }
}

/// Puts the history of a deleted deployment back, for the revision that the caller creates next.
pub(crate) fn revive(state: &mut ClusterState, name: &DeploymentName) {
    if !state.deployments.contains_key(name)
        && let Ok(mut deployment) = state.deleted(name)
    {
        state.deleted.remove(name);
        Arc::make_mut(&mut deployment).ran_whole = None;
        state.deployments.insert(name.clone(), deployment);
    }
}

/// Prepares a deleted deployment for an apply, which must have the same effect whether or not the
/// last container is gone: it ends maintenance, and has no old version to return to.
pub(super) fn start_over(state: &mut ClusterState, name: &DeploymentName) {
    let is_deleted = state
        .deployments
        .get(name)
        .is_some_and(|deployment| deployment.deleting);

    if is_deleted {
        let deployment = Arc::make_mut(&mut state.deployments[name]);
        deployment.maintenance = None;
        deployment.ran_whole = None;
    }
}
