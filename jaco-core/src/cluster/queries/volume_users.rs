//! Finds the replicas that mount a volume.

use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::lineage::LineageRecord;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{VolumeId, split_sibling};

use crate::id::ReplicaId;
use crate::manifest::managed_volumes::of_service;

/// Returns the replicas that mount a volume, including those that are still stopping.
pub fn volume_users<'a>(state: &'a ClusterState, id: &'a VolumeId) -> Vec<&'a ReplicaId> {
    let Some(deployment) = state.deployments.get(&id.deployment) else {
        return Vec::new();
    };

    let (_, origin) = split_sibling(&id.volume);
    let volume = &id.recorded(state).volume;

    let here = deployment.replicas.values().filter(|replica| {
        replica.node == id.node
            && !replica.is_stopped()
            && mounts_volume(deployment, replica, volume)
            && origin.is_none_or(|origin| {
                LineageRecord::of(state, &id.deployment).origin(replica) == origin
            })
    });
    here.map(|replica| &replica.id).collect()
}

/// Returns the replicas of a volume's deployment that mount it as `external`.
pub fn external_users<'a>(state: &'a ClusterState, id: &VolumeId) -> Vec<&'a ReplicaId> {
    let Some(deployment) = state.deployments.get(&id.deployment) else {
        return Vec::new();
    };
    let mounts = |replica: &Replica| {
        deployment
            .service_of(replica)
            .into_iter()
            .flat_map(|service| service.volume_keys())
            .filter_map(|key| deployment.spec_of(replica).volumes.get(key))
            .any(|volume| volume.external && volume.engine_name == id.volume)
    };

    deployment
        .replicas
        .values()
        .filter(|replica| replica.node == id.node && !replica.is_stopped() && mounts(replica))
        .map(|replica| &replica.id)
        .collect()
}

/// Returns true if a replica mounts a volume.
pub(crate) fn mounts_volume(deployment: &Deployment, replica: &Replica, volume: &str) -> bool {
    mounted_volumes(deployment, replica).any(|name| name == volume)
}

/// Returns the Docker names of the volumes that JACO manages for a replica.
pub(crate) fn mounted_volumes<'a>(
    deployment: &'a Deployment,
    replica: &Replica,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let revision = deployment.revisions.get(&replica.revision);
    let service = revision.zip(deployment.service_of(replica)).into_iter();

    service.flat_map(|(revision, service)| of_service(&revision.spec, service))
}
