//! Decides when a replica of a stateful service may leave its node after all.

use std::sync::Arc;

use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::lineage::LineageRecord;
use crate::cluster::queries::host_data;
use crate::cluster::state::ClusterState;
use crate::manifest::spec::{DeploymentSpec, Placement, ServiceKind, ServiceSpec};
use crate::placement::excluded;

/// Returns true if a replica leaves no data behind: its storage is remote, or the files exclude its
/// node and it has no data there. Its node must be able to confirm that it has stopped.
pub(super) fn may_leave(
    state: &ClusterState,
    deployment: &Deployment,
    service: &ServiceSpec,
    replica: &Replica,
) -> bool {
    let spec = deployment.spec();
    let Some(node) = state.nodes.get(&replica.node) else {
        return false;
    };
    if state.is_lost(&node.name)
        || excluded(node, service).is_none() && !spec.has_only_remote_data(service)
    {
        return false;
    }

    let has_volume = spec.local_volumes(service).any(|volume| {
        // A volume that only the next version mounts may not exist yet.
        replica.spec_hash == service.spec_hash
            || state.holders(&deployment.name, volume).next().is_some()
    });

    let has_host_data = spec.host_data(service).iter().any(|path| {
        service.spans_nodes()
            || host_data::holders(state, &spec.name, path).contains_key(&node.name)
    });

    !has_volume && !has_host_data
}

/// Returns true if the new version of a replica mounts volumes that only other nodes have or
/// had, and no data of this node. A replacement in place would get empty ones.
pub(super) fn has_data_elsewhere(
    state: &ClusterState,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    replica: &Replica,
) -> bool {
    if replica.spec_hash == service.spec_hash {
        return false;
    }

    let lost_with = |volume| Some(state.loss(&spec.name, volume)?.0);
    let holders: Vec<_> = spec
        .local_volumes(service)
        .flat_map(|volume| state.holders(&spec.name, volume).chain(lost_with(volume)))
        .collect();

    !holders.is_empty()
        && !holders.contains(&&replica.node)
        && spec.has_one_home(service)
        && !service.spans_nodes()
        && spec
            .host_data(service)
            .iter()
            .all(|path| !host_data::holders(state, &spec.name, path).contains_key(&replica.node))
}

/// Returns the replica with the oldest data, if the replicas of a service each have their own.
///
/// A scale-down keeps it, because the others began empty. Its number does not show that, since each
/// replacement gets a new one. Files that exclude its node have chosen other data.
///
/// If all replicas stop, its record is dropped last. That marks its volumes as the last ones used,
/// which a later start with fewer replicas prefers.
pub(super) fn original<'a>(
    state: &ClusterState,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    lineage: &LineageRecord,
    replicas: &[&'a Arc<Replica>],
) -> Option<&'a Arc<Replica>> {
    let [first, _, ..] = replicas else {
        return None;
    };
    if service.placement == Placement::Global || service.kind != ServiceKind::Service {
        return None;
    }

    if !service.has_unnamed_volume() && replicas.iter().all(|replica| replica.node == first.node) {
        return None;
    }

    // The replicas of a service that was global have no seniority.
    let oldest_volume = |replica: &Replica| {
        let volumes = spec
            .local_volumes(service)
            .filter_map(|name| state.volume(&spec.name, name));
        volumes
            .filter_map(|volume| volume.instances.get(&replica.node))
            .filter(|instance| instance.state.is_held())
            .map(|instance| instance.first_used)
            .min()
    };
    replicas
        .iter()
        .copied()
        .filter(|replica| oldest_volume(replica).is_some())
        .filter(|replica| {
            let node = state.nodes.get(&replica.node);
            node.is_some_and(|node| excluded(node, service).is_none())
        })
        .min_by_key(|replica| (oldest_volume(replica), lineage.seniority(replica)))
}
