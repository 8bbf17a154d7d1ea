//! The startup progress of a one-off container, for a client that is waiting to attach.

use crate::cluster::deployment::ReplicaState;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, ReplicaId};
use crate::scheduler::explain;

/// Returns true if the one-off container has started.
///
/// # Errors
///
/// Fails if it never will: no node can run it, its image cannot be pulled, Docker rejects it, or it
/// was removed.
pub fn has_started(
    state: &ClusterState,
    name: &DeploymentName,
    id: &ReplicaId,
) -> Result<bool, Error> {
    let deployment = state.deployment(name)?;
    let mut all = deployment.one_offs.iter();
    let Some((service, one_off)) = all.find(|(_, it)| it.replica == *id) else {
        let message = format!("{id} was removed before it started");
        return Err(Error::new(ErrorCode::ReplicaNotFound, message));
    };
    let Some(replica) = deployment.replicas.get(id) else {
        return match explain::pending(state, deployment, service, &one_off.spec) {
            None => Ok(false),
            Some(cause) => {
                let code = cause.code.unwrap_or(ErrorCode::InsufficientCapacity);
                Err(Error::new(code, cause.message))
            }
        };
    };
    if replica.observed.container_id.is_some() {
        return Ok(true);
    }
    let cause = replica.observed.cause.as_ref();
    let has_failed = replica.state() == ReplicaState::Failed
        || cause.is_some_and(|cause| cause.code == Some(ErrorCode::ImagePullFailed));
    match cause.filter(|_| has_failed) {
        Some(cause) => {
            let code = cause.code.unwrap_or(ErrorCode::DockerError);
            Err(Error::new(code, cause.message.clone()).with("replica", id))
        }
        None => Ok(false),
    }
}
