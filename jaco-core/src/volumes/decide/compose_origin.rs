//! Records what new services and volumes take over from docker compose.

use std::collections::BTreeMap;

use super::instances::{Transition, transition_on_host};
use super::mounts::record_placement;
use crate::cluster::lineage::{LineageRecord, VacantIdentity};
use crate::cluster::queries::host_data;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{Volume, VolumeId};
use crate::id::ServiceName;
use crate::manifest::bind_facts::is_generated_hostname;
use crate::manifest::bundle::Bundle;
use crate::manifest::spec::DeploymentSpec;

pub(crate) fn record(
    state: &mut ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
    before: Option<&DeploymentSpec>,
) {
    let Some(origin) = bundle.facts.compose_origin.clone() else {
        return;
    };

    let is_new = |service: &ServiceName| {
        spec.services.contains_key(service)
            && before.is_none_or(|before| !before.services.contains_key(service))
    };

    let mut lineage = LineageRecord::of(state, &spec.name);
    lineage.compose.hostnames.extend(
        origin
            .hostnames
            .into_iter()
            .filter(|(service, name)| is_new(service) && is_generated_hostname(name)),
    );
    lineage.compose.hosts.extend(
        origin
            .hosts
            .into_iter()
            .filter(|(service, _)| is_new(service)),
    );
    lineage
        .compose
        .exited
        .extend(origin.exited.into_iter().filter(is_new));
    lineage.compose.volume_names.extend(
        origin
            .volume_names
            .into_iter()
            .filter(|(key, _)| spec.volumes.contains_key(key)),
    );
    lineage.compose.file_access = origin.file_access;
    lineage
        .compose
        .file_access
        .retain(|path, _| bundle.files.contains_key(path));
    lineage.compose.originals = origin.originals;
    lineage
        .compose
        .originals
        .retain(|key, _| spec.volumes.contains_key(key) || bundle.binds.contains_key(key));

    for (service, names) in origin.siblings {
        if is_new(&service) && names.iter().all(|name| is_generated_hostname(name)) {
            reserve_siblings(state, spec, &service, names.len(), &mut lineage);
            lineage.compose.siblings.insert(service, names);
        }
    }
    state.lineage.insert(spec.name.clone(), lineage);

    let Some(node) = origin.node.filter(|node| state.nodes.contains_key(node)) else {
        return;
    };

    for (_, service) in spec
        .services
        .iter()
        .filter(|(name, service)| is_new(name) && !service.spans_nodes())
    {
        let mut paths = spec.host_data(service);
        paths.retain(|path| {
            before.is_none() || host_data::holders(state, &spec.name, path).is_empty()
        });
        for path in paths {
            transition_on_host(
                state,
                &VolumeId::new(&spec.name, &path, &node),
                Transition::Accepted,
            );
        }
        record_placement(state, &spec.name, &spec.device_volumes(service), &node);
    }
}

/// Sends all replicas of a service to the node that has received their anonymous volumes.
fn reserve_siblings(
    state: &ClusterState,
    spec: &DeploymentSpec,
    service: &ServiceName,
    siblings: usize,
    lineage: &mut LineageRecord,
) {
    let mut keys = spec.services[service].unnamed_volumes.values();
    let volume = keys.find_map(|key| state.volume(&spec.name, &spec.volumes[key].engine_name));
    let Some(node) = volume
        .filter(|volume| volume.holders().count() == 1)
        .and_then(Volume::home)
    else {
        return;
    };

    // The last identity is taken first.
    lineage.vacant.retain(|vacant| vacant.service != *service);
    for origin in (1..=siblings as u64 + 1).rev() {
        lineage.add_vacant(VacantIdentity {
            service: service.clone(),
            origin,
            node: node.clone(),
            addresses: BTreeMap::new(),
        });
    }
}
