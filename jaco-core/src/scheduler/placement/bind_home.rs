//! Sends a service to the node on which one of its relative binds was first written.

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
    let service = demand.service;
    let bundle = &demand.deployment.revision().bundle;
    if service.replicas > 1
        || service.spans_nodes()
        || service.extras().group.is_some()
        || written_binds::lasting(bundle, demand.name, service).is_empty()
    {
        return Vec::new();
    }

    let spec = demand.deployment.spec();
    let mut copies = bind_mounts::list(bundle, spec);
    // The members of a quorum often read one file, and must stay apart.
    copies.retain(|copy| !copy.is_data() && (!copy.is_file || !service.container.is_database()));

    let mut nodes = Vec::new();
    for other in copies.iter().filter(|other| other.service != *demand.name) {
        let is_shared = copies.iter().any(|own| {
            own.service == *demand.name
                && own.path == other.path
                && !(own.read_only && other.read_only)
        });
        if !is_shared {
            continue;
        }

        let settings = &spec.services[&other.service];
        let volumes = Vec::from_iter(spec.local_volumes(settings).chain(unnamed(
            &occupancy.volumes,
            &other.service,
            settings,
        )));
        let holders = occupancy.holders(&volumes, &spec.host_data(settings));

        nodes.extend(occupancy.hosts_of(demand.deployment, &other.service));
        nodes.extend(
            holders
                .iter()
                .flatten()
                .filter_map(|(node, _)| occupancy.position(node)),
        );
    }
    nodes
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
