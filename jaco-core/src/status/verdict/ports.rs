//! Finds the ports of services and routes that nodes cannot open, usually because another program
//! has them.

use std::net::SocketAddr;

use super::model::{ConditionKind, DeploymentCondition, Severity};
use crate::cluster::deployment::Deployment;
use crate::cluster::node::Node;
use crate::cluster::state::ClusterState;
use crate::id::ServiceName;
use crate::manifest::openings::Opening;
use crate::manifest::spec::PublishedPort;

/// Returns a condition for each service with such a port. `jaco doctor` reports the nodes.
pub(super) fn conditions(
    state: &ClusterState,
    deployment: &Deployment,
) -> Vec<DeploymentCondition> {
    let live = || state.nodes.values().filter(|node| node.is_live());
    let mut conditions = Vec::new();

    for (name, service) in &deployment.spec().services {
        let routes = deployment.spec().routes.iter();
        let of_routes = routes
            .filter(|route| route.service == *name)
            .map(|route| if route.tls { 443 } else { 80 });

        let failures = service
            .ports
            .iter()
            .map(|port| port.host)
            .chain(of_routes)
            .filter(|_| !deployment.is_stopped(name))
            .map(|port| Vec::from_iter(live().filter_map(|node| failure(node, port))))
            .max_by_key(Vec::len)
            .unwrap_or_default();

        if let Some(first) = failures.first() {
            let kind = if failures.len() == live().count() {
                ConditionKind::PortTaken
            } else {
                ConditionKind::PortPartlyTaken
            };
            let mut condition = DeploymentCondition::of_service(kind, name, first);

            let is_taken =
                |port: &PublishedPort| live().any(|node| failure(node, port.host).is_some());
            let mut added = service
                .ports
                .iter()
                .filter(|port| is_new(deployment, name, port));
            if added.any(is_taken) {
                condition.severity = Severity::Failure;
            }
            conditions.push(condition);
        }
    }
    conditions
}

/// Returns true for a port that the current revision has added.
fn is_new(deployment: &Deployment, service: &ServiceName, port: &PublishedPort) -> bool {
    deployment.previous().is_none_or(|number| {
        !deployment.revisions[&number]
            .spec
            .opens(service, Opening::Port(port))
    })
}

fn failure(node: &Node, port: u16) -> Option<String> {
    let (address, reason) = node.report.as_ref()?.closed.iter().find(|(address, _)| {
        address
            .parse()
            .is_ok_and(|address: SocketAddr| address.port() == port)
    })?;

    Some(format!(
        "{} cannot listen on {address}: {reason}",
        node.name
    ))
}
