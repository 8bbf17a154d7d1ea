//! Decides which nodes are fit for clients from outside the cluster.

use std::net::SocketAddr;

use crate::cluster::deployment::Phase;
use crate::cluster::node::{Node, NodeStatus};
use crate::cluster::state::ClusterState;

/// Returns true if a floating address or a DNS record should lead to this node.
pub(crate) fn should_get_clients(node: &Node) -> bool {
    let has_mesh = node.report.iter().any(|report| report.mesh.is_some());

    node.status() == NodeStatus::Ready && has_mesh && has_ingress(node)
}

/// Returns true if the node is reachable, and has not failed to open port 80 or 443.
pub(crate) fn has_ingress(node: &Node) -> bool {
    let mut closed = node
        .report
        .iter()
        .flat_map(|report| report.closed.keys())
        .filter_map(|listener| listener.parse::<SocketAddr>().ok());

    node.is_live() && !closed.any(|listener| matches!(listener.port(), 80 | 443))
}

/// Returns the number of services whose ports with `mode: host` are not open on a node.
pub(crate) fn absent_host_services(state: &ClusterState, node: &Node) -> usize {
    let absent = state.deployments.values().flat_map(|deployment| {
        deployment.spec().services.iter().filter(|(name, service)| {
            service.has_host_ports()
                && service.replicas > 0
                && !deployment
                    .replicas_of(name)
                    .any(|replica| replica.node == node.name && replica.phase == Phase::Active)
        })
    });

    absent.count()
}
