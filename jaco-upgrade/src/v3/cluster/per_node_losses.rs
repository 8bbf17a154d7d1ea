use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use crate::v3::id::{DeploymentName, NodeName};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct PerNodeLosses {
    pub(crate) volumes: BTreeMap<String, BTreeMap<NodeName, u64>>,
}

impl PerNodeLosses {
    pub(crate) fn of(state: &ClusterState, deployment: &DeploymentName) -> Self {
        let mut losses: Self = state.record(deployment.as_str()).unwrap_or_default();

        losses.volumes.retain(|volume, nodes| {
            nodes.retain(|node, index| last_use(state, deployment, volume, node) == Some(*index));
            !nodes.is_empty()
        });
        losses
    }
}

pub(crate) fn last_use(
    state: &ClusterState,
    deployment: &DeploymentName,
    volume: &str,
    node: &NodeName,
) -> Option<u64> {
    state
        .volumes
        .get(deployment)?
        .get(volume)?
        .get(node)
        .copied()
}

pub(crate) fn is_missing(
    state: &ClusterState,
    deployment: &DeploymentName,
    volume: &str,
    node: &NodeName,
) -> bool {
    let losses = PerNodeLosses::of(state, deployment);

    losses
        .volumes
        .get(volume)
        .is_some_and(|nodes| nodes.contains_key(node))
}
