//! Chooses the one node for all replicas of a service whose volumes are shared.

use std::cmp::Reverse;

use super::filter;
use super::occupancy::{Occupancy, PlacementRequest};
use crate::cluster::volumes::of_service;
use crate::manifest::spec::ServiceSpec;
use crate::volumes::group::VolumeGroup;

/// Returns the position of the node that has a service's shared volumes, if they exist.
///
/// Earlier versions could create a volume on several nodes. The node with the most services that
/// use it wins then, and after that the one on which it was used last.
pub(super) fn holder(demand: &PlacementRequest<'_>, occupancy: &mut Occupancy) -> Option<usize> {
    let spec = demand.deployment.spec();
    let own: Vec<&str> = of_service(spec, demand.service).collect();

    // A service that mounts two volumes needs both on one node, even if it is placed last.
    let connected = || group(demand).map(|group| group.names().collect::<Vec<_>>());
    best_holder(demand, occupancy, &own).or_else(|| best_holder(demand, occupancy, &connected()?))
}

/// Returns the services that must be able to run on the node on which the volumes are created.
pub(super) fn companions<'a>(demand: &PlacementRequest<'a>) -> Vec<&'a ServiceSpec> {
    let Some(group) = group(demand) else {
        return Vec::new();
    };
    let services = group.services().map(|(_, service)| service);
    services.filter(|service| !service.spans_nodes()).collect()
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

    let ranked = occupancy.nodes.iter().enumerate().filter_map(|(i, slot)| {
        let last_uses = volumes
            .iter()
            .filter_map(|volume| occupancy.volumes.get(*volume)?.get(&slot.node.name));
        let last_use = last_uses.clone().max()?;

        let is_allowed = filter::excluded(&slot.node, demand.service).is_none();
        is_allowed.then(|| (last_uses.count(), users[i], last_use, Reverse(i)))
    });
    ranked.max().map(|(.., Reverse(i))| i)
}
