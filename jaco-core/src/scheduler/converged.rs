//! A cheap check for converged deployments, which the planner can skip.

use std::collections::{BTreeMap, BTreeSet};

use super::one_off;
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::node::{Node, NodeStatus};
use crate::cluster::queries::lost_volumes::has_removed_volumes;
use crate::cluster::state::ClusterState;
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::{NetworkMode, Placement, ServiceSpec};
use crate::placement::static_rejection;

/// The readiness of all nodes, computed once per plan.
pub(super) struct Nodes<'a> {
    state: &'a ClusterState,
    unready: Vec<&'a NodeName>,
}

impl<'a> Nodes<'a> {
    pub(super) fn of(state: &'a ClusterState) -> Self {
        let unready = state.nodes.values().filter(|node| !is_ready(node));
        Self {
            state,
            unready: unready.map(|node| &node.name).collect(),
        }
    }

    /// Returns true if a node is ready. Searches the unready nodes, since there are few of them.
    fn is_ready(&self, node: &NodeName) -> bool {
        self.unready.binary_search(&node).is_err()
    }
}

fn is_ready(node: &Node) -> bool {
    node.status() == NodeStatus::Ready
}

/// Returns true if no replica is missing, and each is wanted, current, running and validly placed.
pub(super) fn is_converged(nodes: &Nodes<'_>, deployment: &Deployment) -> bool {
    if deployment.deleting || deployment.rollouts.values().any(|r| r.is_moving()) {
        return false;
    }
    if !one_off::are_at_rest(nodes.state, deployment) {
        return false;
    }
    let spec = deployment.spec();
    let mut counts: BTreeMap<&ServiceName, usize> = BTreeMap::new();
    let mut seats = BTreeSet::new();
    let lasting = deployment.replicas.values();
    for replica in lasting.filter(|replica| !replica.service.is_one_off()) {
        let service = spec.services.get(&replica.service);
        if !service.is_some_and(|service| is_at_rest(nodes, deployment, replica, service)) {
            return false;
        }
        let global = service.is_some_and(|service| service.placement == Placement::Global);
        if global && !seats.insert((&replica.service, &replica.node)) {
            // A service that became global has a surplus replica on this node.
            return false;
        }
        *counts.entry(&replica.service).or_default() += 1;
    }
    spec.services.iter().all(|(name, service)| {
        counts.get(name).copied().unwrap_or(0) == wanted(nodes.state, service)
    })
}

fn is_at_rest(
    nodes: &Nodes<'_>,
    deployment: &Deployment,
    replica: &Replica,
    service: &ServiceSpec,
) -> bool {
    if replica.move_to.is_some() || replica.revision != deployment.current {
        return false;
    }
    let done = replica.is_done(service);
    if done && service.placement != Placement::Global {
        return !has_removed_volumes(nodes.state, deployment, replica);
    }
    (done || replica.is_serving())
        && nodes.is_ready(&replica.node)
        && placement_allows(nodes.state, &replica.node, service)
}

/// Returns true if the placement rules allow a replica on `node`. Most services have none, and need
/// no lookup.
fn placement_allows(state: &ClusterState, node: &NodeName, service: &ServiceSpec) -> bool {
    let plain = service.constraints.is_empty()
        && matches!(service.placement, Placement::Spread | Placement::Pack)
        && !matches!(service.network_mode, NetworkMode::Service(_));
    plain
        || !matches!(service.network_mode, NetworkMode::Service(_))
            && state
                .nodes
                .get(node)
                .is_some_and(|node| static_rejection(node, service).is_none())
}

/// Returns the number of replicas that a service should have.
pub(super) fn wanted(state: &ClusterState, service: &ServiceSpec) -> usize {
    match service.placement {
        Placement::Global => {
            let nodes = state.nodes.values();
            nodes
                .filter(|node| static_rejection(node, service).is_none())
                .count()
        }
        _ => service.replicas as usize,
    }
}
