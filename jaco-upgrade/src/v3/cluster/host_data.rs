use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, Replica};
use super::state::ClusterState;
use crate::v3::id::{DeploymentName, NodeName};
use crate::v3::manifest::storage::overlaps;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostDataRecord {
    pub(crate) places: BTreeMap<String, BTreeMap<NodeName, u64>>,
}

impl HostDataRecord {
    pub(crate) fn of(state: &ClusterState, name: &DeploymentName) -> Self {
        let mut record: Self = state.record(name.as_str()).unwrap_or_default();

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
}

pub(crate) fn of_replica(deployment: &Deployment, replica: &Replica) -> BTreeSet<String> {
    deployment
        .service_of(replica)
        .filter(|service| !service.spans_nodes())
        .map(|service| deployment.spec_of(replica).host_data(service))
        .unwrap_or_default()
}
