//! Chooses the node that receives the copy of a volume.

use std::collections::BTreeSet;

use super::stack::ComposeStack;
use crate::cluster::node::NodeStatus;
use crate::health::view::cluster::{NodeList, NodeRow};
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::{DeploymentSpec, Placement, ServiceSpec};
use crate::volumes::bind_layout::below;
use crate::volumes::view::volume::VolumeList;

/// Returns a node that suits the services: that of their other volumes, or else the client's own.
pub(super) fn node_for(
    spec: &DeploymentSpec,
    key: &str,
    stack: &ComposeStack,
    inventory: &NodeList,
    existing: &VolumeList,
) -> Option<NodeName> {
    let users = connected_services(spec, key);
    let has_their_data = |node: &NodeName| {
        existing.volumes.iter().any(|row| {
            row.deployment == spec.name
                && row.node == *node
                && !connected_services(spec, &row.volume).is_disjoint(&users)
        })
    };

    inventory
        .nodes
        .iter()
        .filter(|node| node.status == NodeStatus::Ready)
        .filter(|node| users.iter().all(|name| suits(node, &spec.services[*name])))
        .min_by_key(|node| {
            (
                !has_their_data(&node.hostname),
                Some(&node.hostname) != stack.node.as_ref(),
            )
        })
        .map(|node| node.hostname.clone())
}

/// Returns the users of a volume, and all services that other volumes tie to them.
fn connected_services<'a>(spec: &'a DeploymentSpec, key: &'a str) -> BTreeSet<&'a ServiceName> {
    let owner = key.split_once(':').map(|(service, _)| service);
    let mut keys = BTreeSet::from([key]);
    let mut users = BTreeSet::new();

    while let Some((name, service)) = spec.services.iter().find(|(name, service)| {
        let overlaps = |own| {
            keys.iter()
                .any(|key| own == *key || below(own, key).or(below(key, own)).is_some())
        };
        !users.contains(name)
            && (owner == Some(name.as_str()) || service.volume_keys().any(overlaps))
    }) {
        users.insert(name);
        keys.extend(service.volume_keys());
    }
    users
}

fn suits(node: &NodeRow, service: &ServiceSpec) -> bool {
    let is_listed = match &service.placement {
        Placement::Hosts(hosts) => hosts.contains(&node.hostname),
        _ => true,
    };

    is_listed
        && service.constraints.iter().all(|constraint| {
            // The list of nodes lacks the architecture, which the apply checks.
            constraint.admits(&node.hostname, None, |key| {
                node.labels.get(key).map(String::as_str)
            })
        })
}
