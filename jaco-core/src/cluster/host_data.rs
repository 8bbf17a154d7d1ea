//! The nodes that have a deployment's paths of the host and external volumes.
//!
//! A node is recorded once a container has had the data there. The record outlives the replica, the
//! deployment and the node, until an operator runs `jaco volume forget`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, Replica};
use super::state::ClusterState;
use crate::id::{DeploymentName, NodeName};
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::manifest::storage::overlaps;
use crate::shell::Suggestion;

/// The nodes of each path or external volume, with the log index of its last use there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostDataRecord {
    pub(crate) places: BTreeMap<String, BTreeMap<NodeName, u64>>,
}

impl HostDataRecord {
    /// Returns the record, with the containers that an earlier version has started.
    pub(crate) fn of(state: &ClusterState, name: &DeploymentName) -> Self {
        let mut record = state.host_data.get(name).cloned().unwrap_or_default();

        if let Some(deployment) = state.deployments.get(name) {
            // A node reports a replica as starting before it creates the container.
            let users = deployment
                .replicas
                .values()
                .filter(|replica| replica.is_started() && replica.observed.container_id.is_some());
            for replica in users {
                record.add(of_replica(deployment, replica), &replica.node, state.index);
            }
        }
        record
    }

    pub(crate) fn add(&mut self, paths: BTreeSet<String>, node: &NodeName, index: u64) {
        for path in paths {
            self.places
                .entry(path)
                .or_default()
                .insert(node.clone(), index);
        }
    }

    /// Returns the nodes that have any part of a path, with the index of its last use there.
    pub(crate) fn holders(&self, path: &str) -> BTreeMap<NodeName, u64> {
        let mut holders = BTreeMap::new();

        let parts = self
            .places
            .iter()
            .filter(|(other, _)| overlaps(path, other));
        for (node, index) in parts.flat_map(|(_, nodes)| nodes) {
            let last = holders.entry(node.clone()).or_default();
            *last = u64::max(*last, *index);
        }
        holders
    }

    /// Returns each piece of a service's host data with the node on which it was used last.
    pub(crate) fn homes(
        &self,
        spec: &DeploymentSpec,
        service: &ServiceSpec,
    ) -> Vec<(String, NodeName)> {
        spec.host_data(service)
            .into_iter()
            .filter(|_| spec.has_one_home(service))
            .filter_map(|path| {
                let (node, _) = self
                    .holders(&path)
                    .into_iter()
                    .max_by_key(|(_, index)| *index)?;
                Some((path, node))
            })
            .collect()
    }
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
    let name = &spec.name;
    let (path, node) = HostDataRecord::of(state, name)
        .homes(spec, service)
        .into_iter()
        .find(|(_, node)| !state.nodes.contains_key(node))?;
    Some(format!(
        "{path} was on {node}, which has left; {}",
        advice(name, &path)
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
