//! Finds the nodes that have missed a stop, or the closing of a route or port.
//!
//! To the leader, a dead node and a partitioned node look the same, but the latter serves as
//! before. An ordinary update succeeds anyway, since it must work after the loss of a host.

use std::sync::Arc;

use super::model::{ConditionKind, DeploymentCondition};
use crate::cluster::deployment::Deployment;
use crate::cluster::node::Node;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::manifest::spec::{DeploymentSpec, RouteSpec};
use crate::scheduler::barrier::BARRIER_TIMEOUT;
use crate::time::Timestamp;

pub(super) fn condition(
    state: &ClusterState,
    deployment: &Deployment,
) -> Option<DeploymentCondition> {
    let is_behind = |node: &&Arc<Node>| {
        node.unreachable_since.is_some_and(|since| {
            last_specs(deployment, since).any(|old| withdraws(deployment.spec(), old))
        })
    };
    let nodes = state.nodes.values().filter(is_behind);
    let reason = unreached_reason(&Vec::from_iter(nodes.map(|node| node.name.clone())))?;

    Some(DeploymentCondition::new(
        ConditionKind::NodeUnreached,
        "",
        reason,
    ))
}

/// Returns the earlier specs that a node may serve if it became unreachable at `since`.
fn last_specs(deployment: &Deployment, since: Timestamp) -> impl Iterator<Item = &DeploymentSpec> {
    let revisions = || deployment.revisions.values();

    revisions()
        .zip(revisions().skip(1))
        .enumerate()
        .filter(move |(position, (revision, next))| {
            // The oldest kept revision stands for those that were pruned.
            let may_have_arrived = revision.at <= since || *position == 0 && revision.number > 1;
            // The leader notices a silent node with a delay.
            may_have_arrived && since <= next.at + BARRIER_TIMEOUT
        })
        .map(|(_, (revision, _))| &*revision.spec)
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

/// Returns true if `new` stops a service of `old`, closes or restricts an address, or changes the
/// passwords of a route.
fn withdraws(new: &DeploymentSpec, old: &DeploymentSpec) -> bool {
    let is_stopped = |name| new.services.get(name).is_none_or(|own| own.replicas == 0);
    let has_new_passwords = |route: &RouteSpec| {
        let before = old.route_for(route.domain.as_str(), &route.path);
        let before = before.and_then(|before| before.rules.basic_auth.as_ref());

        before
            .zip(route.rules.basic_auth.as_ref())
            .is_some_and(|(before, now)| before.content != now.content)
    };
    let mut services = old.services.iter();

    services.any(|(name, service)| service.replicas > 0 && is_stopped(name))
        || new.closed_since(old).is_some()
        || new.routes.iter().any(has_new_passwords)
}
