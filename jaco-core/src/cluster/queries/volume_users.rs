//! Finds the replicas that mount a volume.

use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::lineage::LineageRecord;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{VolumeId, split_sibling, unnamed_key};
use crate::cluster::written_binds;
use crate::id::ReplicaId;
use crate::manifest::managed_volumes::of_service;

/// Returns the replicas that mount a volume, including those that are still stopping.
pub fn volume_users<'a>(state: &'a ClusterState, id: &'a VolumeId) -> Vec<&'a ReplicaId> {
    let Some(deployment) = state.deployments.get(&id.deployment) else {
        return Vec::new();
    };

    let (volume, origin) = split_sibling(&id.volume);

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
    let revision = deployment.revisions.get(&replica.revision);
    let service = deployment.service_of(replica);
    revision.zip(service).is_some_and(|(revision, service)| {
        of_service(&revision.spec, service).any(|name| name == volume)
            || unnamed_keys(replica).any(|key| key == volume)
            || written_binds::of_replica(deployment, replica)
                .values()
                .any(|path| written_binds::is_volume_of(deployment, replica.revision, path, volume))
    })
}

pub(crate) fn unnamed_keys(replica: &Replica) -> impl Iterator<Item = String> {
    let paths = replica.observed.volumes.iter();
    paths.map(|path| unnamed_key(&replica.service, path))
}
