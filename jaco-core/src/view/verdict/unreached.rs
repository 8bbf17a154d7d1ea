//! Finds the nodes that have missed a stop, or the closing of a route or port.
//!
//! To the leader, a dead node and a partitioned node look the same, but the latter serves as
//! before. An ordinary update succeeds anyway, since it must work after the loss of a host.

use super::model::{ConditionKind, DeploymentCondition};
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::manifest::spec::DeploymentSpec;
use crate::scheduler::barrier::BARRIER_TIMEOUT;

pub(super) fn condition(
    state: &ClusterState,
    deployment: &Deployment,
) -> Option<DeploymentCondition> {
    let (_, oldest) = deployment.revisions.get_min()?;
    let has_missed_revision = |since| {
        // The leader notices a silent node with a delay.
        since <= deployment.revision().at + BARRIER_TIMEOUT
            && (oldest.number > 1 || oldest.at <= since)
    };
    let nodes = state
        .nodes
        .values()
        .filter(|node| node.unreachable_since.is_some_and(has_missed_revision));
    let reason = unreached_reason(&Vec::from_iter(nodes.map(|node| node.name.clone())))?;

    let previous = &deployment.revisions[&deployment.previous()?];
    withdraws(deployment.spec(), &previous.spec)
        .then(|| DeploymentCondition::new(ConditionKind::NodeUnreached, "", reason))
}

/// Returns the reason why a command that stops or closes something fails while these nodes are
/// unreachable, or `None` without any.
pub fn unreached_reason(nodes: &[NodeName]) -> Option<String> {
    let first = nodes.first()?;
    let names = Vec::from_iter(nodes.iter().map(NodeName::as_str)).join(", ");

    Some(format!(
        "the change is in effect, except on {names}: an unreachable node that is only cut off \
         serves as before until it returns; if it is gone for good, switch it off and run \
         `jaco node remove {first}`"
    ))
}

/// Returns true if `new` stops a service of `old`, or closes or restricts one of its addresses.
fn withdraws(new: &DeploymentSpec, old: &DeploymentSpec) -> bool {
    let is_stopped = |name| new.services.get(name).is_none_or(|own| own.replicas == 0);
    let mut services = old.services.iter();

    services.any(|(name, service)| service.replicas > 0 && is_stopped(name))
        || new.closed_since(old).is_some()
}
