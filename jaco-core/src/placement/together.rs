//! Chooses the one node for all replicas of a service whose volumes are shared.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::occupancy::{Occupancy, PlacementRequest};
use super::volume_group::VolumeGroup;
use crate::manifest::managed_volumes::of_service;
use crate::manifest::spec::ServiceSpec;

/// Returns the position of the node that has a service's shared volumes, if they exist.
///
/// Earlier versions could create a volume on several nodes. The node with the most services that
/// use it wins then, and after that the one on which it was used last.
pub(super) fn holder(demand: &PlacementRequest<'_>, occupancy: &mut Occupancy) -> Option<usize> {
    let spec = demand.deployment.spec();
    let own: Vec<&str> = spec.local_volumes(demand.service).collect();

    // A service that mounts two volumes needs both on one node, even if it is placed last.
    best_holder(demand, occupancy, &own, &spec.host_data(demand.service)).or_else(|| {
        let companions = companions(demand);
        let volumes: Vec<&str> = companions
            .iter()
            .flat_map(|service| spec.local_volumes(service))
            .collect();
        let paths = companions
            .iter()
            .flat_map(|service| spec.host_data(service))
            .collect();
        best_holder(demand, occupancy, &volumes, &paths)
    })
}

/// Returns the services that must be able to run on the node on which the volumes are created.
pub(super) fn companions<'a>(demand: &PlacementRequest<'a>) -> Vec<&'a ServiceSpec> {
    let spec = demand.deployment.spec();
    let mut services: Vec<&ServiceSpec> = group(demand).map_or_else(Vec::new, |group| {
        group.services().map(|(_, service)| service).collect()
    });

    let paths = spec.connected_host_data(demand.service);
    services.extend(
        spec.services
            .values()
            .filter(|service| !paths.is_empty() && !spec.host_data(service).is_disjoint(&paths)),
    );

    services.retain(|service| !service.spans_nodes());
    services
}

fn group<'a>(demand: &PlacementRequest<'a>) -> Option<VolumeGroup<'a>> {
    let mut groups = VolumeGroup::all(demand.deployment.spec()).into_iter();
    groups.find(|group| {
        let mut keys = demand.service.volume_keys();
        keys.any(|key| group.volumes.contains_key(key))
    })
}

fn best_holder(
    demand: &PlacementRequest<'_>,
    occupancy: &mut Occupancy,
    volumes: &[&str],
    paths: &BTreeSet<String>,
) -> Option<usize> {
    let spec = demand.deployment.spec();
    let mut users = vec![0; occupancy.nodes.len()];
    for (name, service) in &spec.services {
        if of_service(spec, service).any(|volume| volumes.contains(&volume)) {
            for (users, replicas) in users.iter_mut().zip(occupancy.counts(name)) {
                *users += usize::from(*replicas > 0);
            }
        }
    }

    let holders = occupancy.holders(volumes, paths);
    let ranked = occupancy.nodes.iter().enumerate().filter_map(|(i, slot)| {
        let last_uses = holders
            .iter()
            .filter_map(|nodes| nodes.get(&slot.node.name));
        let last_use = last_uses.clone().max()?;

        Some((last_uses.count(), users[i], last_use, Reverse(i)))
    });
    ranked.max().map(|(.., Reverse(i))| i)
}
