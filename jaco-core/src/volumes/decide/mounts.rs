//! Records the use of volumes by replicas.

use std::sync::Arc;

use super::instances::{Transition, change_history, transition};
use crate::cluster::deployment::{Phase, Replica};
use crate::cluster::queries::volume_users::mounted_volumes;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{VolumeId, VolumeSource};
use crate::id::{DeploymentName, NodeName};

/// Assigns volumes of a deployment to a node.
pub(crate) fn record_placement(
    state: &mut ClusterState,
    deployment: &DeploymentName,
    names: &[String],
    node: &NodeName,
) {
    for name in names {
        transition(
            state,
            &VolumeId::new(deployment, name, node),
            Transition::Placed,
        );
    }
}

/// Records that the container of a replica has its volumes, and the files of its binds.
pub(crate) fn record_mounts(state: &mut ClusterState, before: &Replica, replica: &Replica) {
    let container = &replica.observed.container_id;
    if container.is_none()
        || *container == before.observed.container_id
        || replica.phase != Phase::Active
    {
        return;
    }

    let name = &replica.deployment;
    let deployment = Arc::clone(&state.deployments[name]);
    for volume in mounted_volumes(&deployment, replica) {
        transition(
            state,
            &VolumeId::new(name, volume, &replica.node),
            Transition::Mounted,
        );

        if state
            .volume(name, volume)
            .is_some_and(|volume| volume.source == VolumeSource::Bind)
        {
            change_history(state, name, volume, |history| {
                history.files_of = Some(replica.revision);
            });
        }
    }
}

/// Records that a replica used its volumes until now, so no instance on another node is newer.
pub(super) fn record_last_use(state: &mut ClusterState, replica: &Replica) {
    let name = &replica.deployment;
    let Some(deployment) = state.deployments.get(name).cloned() else {
        return;
    };

    for volume in mounted_volumes(&deployment, replica) {
        transition(
            state,
            &VolumeId::new(name, volume, &replica.node),
            Transition::Released,
        );
    }
}
