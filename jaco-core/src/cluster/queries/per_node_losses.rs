//! Volumes that are missing on one node, while the replicas on other nodes have their own.
//!
//! Only the replicas of that node wait, until the volume returns or an operator accepts the loss.
//! `lost_volumes` covers the volumes without which a service cannot run at all.

use super::lost_volumes::{self, display_key, is_mounted};
use crate::cluster::deployment::{Deployment, Phase};
use crate::cluster::per_node_losses::PerNodeLosses;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::manifest::spec::{Placement, ServiceSpec};
use crate::shell::Suggestion;

impl PerNodeLosses {
    /// Returns the losses that have not ended.
    pub(crate) fn of(state: &ClusterState, deployment: &DeploymentName) -> Self {
        let mut losses = state
            .per_node_losses
            .get(deployment)
            .cloned()
            .unwrap_or_default();

        losses.volumes.retain(|volume, nodes| {
            nodes.retain(|node, index| last_use(state, deployment, volume, node) == Some(*index));
            !nodes.is_empty()
        });
        losses
    }
}

/// Returns the log index at which a node last used a volume, if it holds that volume.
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

/// Returns each missing volume of a deployment with its node.
pub(crate) fn all(state: &ClusterState, deployment: &DeploymentName) -> Vec<(String, NodeName)> {
    PerNodeLosses::of(state, deployment)
        .volumes
        .into_iter()
        .flat_map(|(volume, nodes)| nodes.into_keys().map(move |node| (volume.clone(), node)))
        .collect()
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

/// Returns the missing volumes for which a replica of a service waits, each with its node.
pub(crate) fn awaited(
    state: &ClusterState,
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
) -> Vec<(String, NodeName)> {
    let mut missing = all(state, &deployment.name);
    let is_short = || {
        let active = deployment
            .replicas_of(name)
            .filter(|replica| replica.phase == Phase::Active);
        service.placement == Placement::Global || active.count() < service.replicas as usize
    };

    missing.retain(|(volume, _)| is_mounted(deployment, (name, service), volume) && is_short());
    missing
}

/// Works like [`lost_volumes::obstacle`], and includes the volumes of single nodes.
pub(crate) fn obstacle(
    state: &ClusterState,
    deployment: &Deployment,
    service: (&ServiceName, &ServiceSpec),
) -> Option<String> {
    lost_volumes::obstacle(state, deployment, service).or_else(|| {
        let (volume, node) = awaited(state, deployment, service).pop()?;
        let (problem, advice) = describe(state, deployment, &volume, &node);

        Some(format!("{problem}; {advice}"))
    })
}

/// Returns the message for a missing volume, and the commands that end the wait.
pub(crate) fn describe(
    state: &ClusterState,
    deployment: &Deployment,
    volume: &str,
    node: &NodeName,
) -> (String, String) {
    let key = display_key(deployment.spec(), volume);
    let target = format!("{}/{key}", deployment.name);

    (
        format!("volume {target} is missing on {node}"),
        format!(
            "mount its disk again and restart Docker, or fill it from an archive with {import}, \
             or start that replica without its data with {remove}{}",
            lost_volumes::unnamed_caveat(state, deployment, volume),
            import = Suggestion::new("jaco backup import")
                .arg(&target)
                .literal("<file>")
                .option("--node", node),
            remove = Suggestion::new("jaco volume remove")
                .arg(&target)
                .option("--node", node)
        ),
    )
}
