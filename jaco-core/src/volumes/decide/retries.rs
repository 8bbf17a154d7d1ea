//! Starts containers again at an operator's request.

use std::sync::Arc;

use super::records::change_replica;
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState, Restarts};
use crate::cluster::state::ClusterState;
use crate::cluster::update::OpenStage;
use crate::error::ErrorCode;
use crate::id::{DeploymentName, ServiceName};

/// Returns true if applying the same files again has something to retry.
pub(crate) fn has_failures(deployment: &Deployment) -> bool {
    let cannot_pull = |replica: &Replica| {
        let cause = replica.observed.cause.as_ref();
        cause.is_some_and(|cause| cause.code == Some(ErrorCode::ImagePullFailed))
    };

    let record = deployment.update();
    let hooks = record
        .hooks
        .iter()
        .filter_map(|run| run.open_stage(deployment));
    if let Some(OpenStage::Failed(_)) = hooks.chain(record.open_data_stage()).min() {
        return true;
    }

    let mut replicas = current_replicas(deployment);
    replicas.any(|replica| replica.state() == ReplicaState::Failed || cannot_pull(replica))
}

/// Restarts the failed replicas. A new revision is enough for nodes to retry their pulls.
pub(crate) fn restart_failed(state: &mut ClusterState, name: &DeploymentName) {
    restart(state, name, |replica| {
        replica.state() == ReplicaState::Failed
    });
}

/// Runs a job again. A replica that is still running is left to finish.
pub(crate) fn rerun_job(state: &mut ClusterState, name: &DeploymentName, job: &ServiceName) {
    restart(state, name, |replica| {
        let has_ended = matches!(
            replica.state(),
            ReplicaState::Completed | ReplicaState::Failed
        );
        replica.service == *job && has_ended
    });
}

/// Starts the containers of the chosen replicas again, with all their restarts available.
fn restart(state: &mut ClusterState, name: &DeploymentName, is_chosen: impl Fn(&Replica) -> bool) {
    let Some(deployment) = state.deployments.get(name).cloned() else {
        return;
    };

    for replica in current_replicas(&deployment).filter(|replica| is_chosen(replica)) {
        change_replica(state, name, &replica.id, |replica| {
            replica.generation += 1;
            replica.restarts = Restarts::default();
        });
    }
}

/// Returns the replicas that the current revision wants to run.
fn current_replicas(deployment: &Deployment) -> impl Iterator<Item = &Arc<Replica>> {
    deployment.replicas.values().filter(|replica| {
        replica.phase == Phase::Active
            && replica.revision == deployment.current
            && !replica.service.is_one_off()
    })
}
