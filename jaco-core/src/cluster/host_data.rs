//! The nodes that have a deployment's paths of the host and external volumes.
//!
//! A node is recorded once a container has had the data there. The record outlives the replica, the
//! deployment and the node, until an operator runs `jaco volume forget`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::NodeName;
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::manifest::storage::overlaps;

/// The nodes of each path or external volume, with the log index of its last use there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostDataRecord {
    pub(crate) places: BTreeMap<String, BTreeMap<NodeName, u64>>,
}

impl HostDataRecord {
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
