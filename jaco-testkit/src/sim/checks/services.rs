//! Checks that the state of a converged cluster has the declared replicas.

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::deployment::{Deployment, Phase, ReplicaState};
use jaco_core::error::ErrorCode;
use jaco_core::id::ServiceName;
use jaco_core::manifest::spec::{Placement, ServiceKind, ServiceSpec};
use jaco_core::scheduler::explain;

use super::rule::{Broken, hold};
use crate::sim::manifests::LARGE_MILLIS;

pub(crate) fn check(state: &ClusterState) -> Result<(), Broken> {
    for deployment in state.deployments.values() {
        hold!(!deployment.deleting, "{} is not deleted", deployment.name);
        hold!(
            deployment
                .replicas
                .values()
                .all(|replica| replica.phase == Phase::Active),
            "{} has replicas that are stopping",
            deployment.name
        );
        hold!(
            deployment.one_offs.is_empty(),
            "{} has hooks that have not ended",
            deployment.name
        );
        for (name, service) in &deployment.spec().services {
            check_service(state, deployment, name, service)?;
        }
    }
    Ok(())
}

fn check_service(
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
    service: &ServiceSpec,
) -> Result<(), Broken> {
    let wanted = match service.placement {
        Placement::Global => state.nodes.len(),
        _ => service.replicas as usize,
    };
    let expected = match service.kind {
        ServiceKind::Service => ReplicaState::Running,
        ServiceKind::Job => ReplicaState::Completed,
    };
    let replicas: Vec<_> = deployment
        .replicas_of(name)
        .map(|replica| (replica.state(), replica.spec_hash == service.spec_hash))
        .collect();
    let reason = || explain::pending(state, deployment, name, service);

    // Replicas that do not fit stay on their revision, and the status explains why.
    let is_converged = if service.reservations.cpu_millis > 0 && wanted > room(state) {
        replicas.len() == room(state)
            && reason().and_then(|cause| cause.code) == Some(ErrorCode::InsufficientCapacity)
    } else {
        replicas == vec![(expected, true); wanted]
    };
    hold!(
        is_converged,
        "{}/{name} needs {wanted} replicas, and has {replicas:?} because of {:?}",
        deployment.name,
        reason()
    );
    Ok(())
}

/// Returns the number of replicas reserving [`LARGE_MILLIS`] that fit in the cluster.
fn room(state: &ClusterState) -> usize {
    let engines = state.nodes.values().filter_map(|node| node.engine());
    let fitting = engines.map(|engine| (engine.capacity.cpu_millis / LARGE_MILLIS) as usize);
    fitting.sum()
}
