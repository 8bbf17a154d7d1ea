//! Finds the containers that write to the originals of data that has moved in.
//!
//! A `docker compose run` in the host's crontab starts the old database again, for example. The
//! job succeeds, and the deployment never sees its writes.

use std::collections::BTreeSet;

use crate::cluster::ClusterState;
use crate::cluster::engine::ForeignMount;
use crate::cluster::node_findings::{NodeFinding, OldWriters};
use crate::id::{DeploymentName, NodeName};
use crate::manifest::storage::is_inside;

/// Returns true if a deployment has moved in, so that nodes must list the mounts of others.
pub fn is_watched(state: &ClusterState) -> bool {
    originals(state).next().is_some()
}

/// Returns the finding to report for these mounts of a node, unless the state has it already.
pub fn finding(
    state: &ClusterState,
    node: &NodeName,
    mounts: &[ForeignMount],
) -> Option<NodeFinding> {
    let mut found = OldWriters::new();
    for (name, original) in originals(state) {
        let writers = mounts
            .iter()
            .filter(|mount| is_inside(&mount.source, original));
        for mount in writers {
            let containers: &mut BTreeSet<String> = found.entry(name.clone()).or_default();
            containers.insert(mount.container.clone());
        }
    }

    let mut deployments = state.deployments.iter();
    deployments
        .any(|(name, deployment)| deployment.old_writers.get(node) != found.get(name))
        .then_some(NodeFinding::OldWriters(found))
}

/// Returns the paths and the Docker volumes from which the deployments' data was copied.
fn originals(state: &ClusterState) -> impl Iterator<Item = (&DeploymentName, &String)> {
    state
        .lineage
        .iter()
        .filter(|(name, _)| state.deployments.contains_key(*name))
        .flat_map(|(name, record)| {
            let originals = record.compose.originals.values();
            originals.map(move |original| (name, original))
        })
}
