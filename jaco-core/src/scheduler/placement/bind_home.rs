//! Sends a service to the node on which one of its relative binds was first written.

use super::filter::{excluded, static_rejection};
use super::occupancy::{Occupancy, PlacementRequest};
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{VolumeNodes, unnamed};
use crate::cluster::written_binds;
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::{MountSource, ServiceSpec};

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

/// Returns the nodes of the other services that mount one of a service's writable folders. Next to
/// them, it sees their writes from the first one on.
pub(super) fn preferred(demand: &PlacementRequest<'_>, occupancy: &Occupancy) -> Vec<usize> {
    let bundle = &demand.deployment.revision().bundle;
    let mounts = &demand.service.container.mounts;

    // The members of a quorum often read one file, and must stay apart.
    let mut own = written_binds::lasting(bundle, demand.name, demand.service);
    own.retain(|target, _| {
        mounts.iter().any(|mount| {
            mount.target == *target
                && matches!(&mount.source, MountSource::Files(tree) if !tree.is_file())
        })
    });
    if own.is_empty()
        || demand.service.replicas > 1
        || demand.service.spans_nodes()
        || demand.service.extras().group.is_some()
    {
        return Vec::new();
    }

    bundle
        .lasting_binds()
        .iter()
        .filter(|(name, binds)| {
            *name != demand.name
                && binds
                    .values()
                    .any(|path| own.values().any(|own| own == path))
        })
        .flat_map(|(name, _)| occupancy.hosts_of(demand.deployment, name))
        .collect()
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
