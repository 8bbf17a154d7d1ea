//! Finds the nodes to which paths of the host and external volumes tie a replica.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NodeName};
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::manifest::storage::overlaps;
use crate::shell::Suggestion;

/// Returns the nodes that have any part of a path, with the index of its last use there. They
/// include those that have left, since no copy can replace such data.
pub(crate) fn holders<'a>(
    state: &'a ClusterState,
    deployment: &DeploymentName,
    path: &str,
) -> BTreeMap<&'a NodeName, u64> {
    let volumes = state.volumes.get(deployment).into_iter().flatten();
    let parts = volumes.filter(|(other, volume)| !volume.is_managed() && overlaps(path, other));
    let mut holders = BTreeMap::new();

    for (node, instance) in parts.flat_map(|(_, volume)| &volume.instances) {
        let last = holders.entry(node).or_default();
        *last = instance.last_used.max(*last);
    }
    holders
}

/// Returns the nodes on which an external volume must not be used: it belongs to another
/// deployment, whose current data is elsewhere.
pub(crate) fn without_owners_data<'a>(
    state: &'a ClusterState,
    guest: &DeploymentName,
    name: &str,
) -> impl Iterator<Item = &'a NodeName> + use<'a> {
    let mut owners = state.volumes.keys();
    let owned = owners.find_map(|owner| state.volume(owner, name));
    let used = holders(state, guest, name);

    state.nodes.keys().filter(move |node| {
        owned.is_some_and(|owned| match owned.instances.get(*node) {
            Some(instance) => !instance.state.is_usable(),
            // The guest may have a volume of its own with the same name.
            None => !used.contains_key(node),
        })
    })
}

/// Returns each piece of a service's host data with the node on which it was used last.
pub(crate) fn homes<'a>(
    state: &'a ClusterState,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Vec<(String, &'a NodeName)> {
    spec.host_data(service)
        .into_iter()
        .filter(|_| spec.has_one_home(service))
        .filter_map(|path| {
            let holders = holders(state, &spec.name, &path).into_iter();
            let (node, _) = holders.max_by_key(|(_, index)| *index)?;
            Some((path, node))
        })
        .collect()
}

/// Returns the host data of a replica. A service on each of several nodes ties no other to them.
pub(crate) fn of_replica(deployment: &Deployment, replica: &Replica) -> BTreeSet<String> {
    deployment
        .service_of(replica)
        .filter(|service| !service.spans_nodes())
        .map(|service| deployment.spec_of(replica).host_data(service))
        .unwrap_or_default()
}

/// Returns the reason why no node can run a service: its host data is on a node that was removed.
pub(crate) fn obstacle(
    state: &ClusterState,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Option<String> {
    let mut homes = homes(state, spec, service).into_iter();
    let (path, node) = homes.find(|(_, node)| !state.nodes.contains_key(*node))?;

    Some(format!(
        "{path} was on {node}, which has left; {}",
        advice(&spec.name, &path)
    ))
}

/// Returns the steps that move host data to another node.
pub(crate) fn advice(deployment: &DeploymentName, path: &str) -> String {
    format!(
        "to use it elsewhere, stop its services, copy it, run {forget}, and apply a constraint \
         for that node",
        forget = Suggestion::new("jaco volume forget").arg(format!("{deployment}/{path}"))
    )
}
