use crate::v3::cluster::deployment::{Deployment, Replica};
use crate::v3::cluster::lineage::LineageRecord;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::volumes::{VolumeId, of_service, split_sibling, unnamed_key};
use crate::v3::cluster::written_binds;
use crate::v3::id::ReplicaId;

pub fn volume_users<'a>(state: &'a ClusterState, id: &'a VolumeId) -> Vec<&'a ReplicaId> {
    let Some(deployment) = state.deployments.get(&id.deployment) else {
        return Vec::new();
    };

    // An older member takes the number for a part of the path, and all must agree.
    let (volume, origin) = match split_sibling(&id.volume) {
        (_, Some(_)) if !state.supports_format_3() => return Vec::new(),
        parts => parts,
    };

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

pub(super) fn unnamed_keys(replica: &Replica) -> impl Iterator<Item = String> {
    let paths = replica.observed.volumes.iter();
    paths.map(|path| unnamed_key(&replica.service, path))
}
