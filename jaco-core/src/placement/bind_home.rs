//! Sends a service to the node on which one of its relative binds was first written.

use std::collections::BTreeSet;

use super::common_copy;
use super::filter::{excluded, static_rejection};
use super::occupancy::{Occupancy, PlacementRequest};
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{VolumeNodes, unnamed};
use crate::cluster::written_binds;
use crate::id::{NodeName, ServiceName};
use crate::manifest::bind_mounts;
use crate::manifest::spec::ServiceSpec;

/// Returns the position of the only node for a service's new replicas, if a bind decides it.
pub(super) fn required(demand: &PlacementRequest<'_>, occupancy: &Occupancy) -> Option<usize> {
    let home = home(
        &occupancy.volumes,
        demand.deployment,
        (demand.name, demand.service),
    )?;
    let position = occupancy.position(home)?;

    excluded(&occupancy.nodes[position].node, demand.service)
        .is_none()
        .then_some(position)
}

/// Returns the nodes of the other services that share a writable copy with this one, or of their
/// data. Next to them, it sees their writes from the first one on.
pub(super) fn preferred(demand: &PlacementRequest<'_>, occupancy: &Occupancy) -> Vec<usize> {
    if demand.service.replicas > 1 && !occupancy.has_common_copy(demand.name) {
        return Vec::new();
    }

    let spec = demand.deployment.spec();
    let mut nodes = Vec::new();
    for other in partners(demand.deployment, (demand.name, demand.service)) {
        let settings = &spec.services[&other];
        let volumes = Vec::from_iter(spec.local_volumes(settings).chain(unnamed(
            &occupancy.volumes,
            &other,
            settings,
        )));
        let holders = occupancy.holders(&volumes, &spec.host_data(settings));

        nodes.extend(occupancy.hosts_of(demand.deployment, &other));
        nodes.extend(
            holders
                .iter()
                .flatten()
                .filter_map(|(node, _)| occupancy.position(node)),
        );
    }
    nodes
}

/// Returns the other services that share a writable copy with this one.
pub(crate) fn partners(
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
) -> BTreeSet<ServiceName> {
    let bundle = &deployment.revision().bundle;
    if service.spans_nodes()
        || service.group.is_some()
        || written_binds::lasting(bundle, name, service).is_empty()
    {
        return BTreeSet::new();
    }

    let mut copies = bind_mounts::list(bundle, deployment.spec());
    // The members of a quorum often read one file, and must stay apart.
    copies.retain(|copy| !copy.is_data() && (!copy.is_file || !service.container.is_database()));

    let (own, others): (Vec<_>, Vec<_>) = copies.iter().partition(|copy| copy.service == *name);
    others
        .into_iter()
        .filter(|other| {
            own.iter()
                .any(|own| own.path == other.path && !(own.read_only && other.read_only))
        })
        .map(|other| other.service.clone())
        .collect()
}

/// Returns the only node for the replicas of a service, if a bind decides it, written or not.
pub(crate) fn meeting_node<'a>(
    state: &'a ClusterState,
    deployment: &Deployment,
    service: (&ServiceName, &ServiceSpec),
) -> Option<&'a NodeName> {
    destination(state, deployment, service)
        .or_else(|| common_copy::node(state, deployment, service))
}

/// Returns the node to which replicas elsewhere must move. They were placed before the first write
/// was known.
pub(crate) fn destination<'a>(
    state: &'a ClusterState,
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
) -> Option<&'a NodeName> {
    let home = home(
        state.volumes.get(&deployment.name)?,
        deployment,
        (name, service),
    )?;

    static_rejection(state.nodes.get(home)?, service)
        .is_none()
        .then_some(home)
}

/// Returns `None` for a service with other data, which decides its node instead.
fn home<'a>(
    volumes: &'a VolumeNodes,
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
) -> Option<&'a NodeName> {
    let (_, home) = written_binds::of_service(Some(volumes), deployment, (name, service))
        .iter()
        .filter_map(|bind| bind.home(service).map(|home| (bind.holders[home], home)))
        .min()?;

    let spec = deployment.spec();
    let has_other_data = !spec.host_data(service).is_empty()
        || spec
            .local_volumes(service)
            .chain(unnamed(volumes, name, service))
            .any(|volume| volumes.contains_key(volume));
    (!has_other_data).then_some(home)
}
