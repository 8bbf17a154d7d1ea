//! Chooses the requests with which the leader checks the routes of a deployment.

use std::net::SocketAddr;

use super::upstreams::DeploymentUpstreams;
use super::view::failing_routes;
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::manifest::spec::RouteSpec;

/// A request for the front page of a route.
#[derive(Debug, PartialEq, Eq)]
pub struct PageRequest {
    pub(crate) route: String,
    pub replica: SocketAddr,
    /// The value of the `Host` header.
    pub authority: String,
    /// The path, as the replica gets it.
    pub target: String,
}

/// Returns a request for each route that its clients have not shown to work.
pub(crate) fn requests(
    state: &ClusterState,
    leader: &NodeName,
    deployment: &Deployment,
) -> Vec<PageRequest> {
    let upstreams = DeploymentUpstreams::of(state, leader, deployment);

    failing_routes::running_routes(deployment)
        .filter(|route| has_front_page(deployment, route))
        .filter(|route| !failing_routes::serves_clients(state, deployment, route))
        .filter_map(|route| {
            let replicas = upstreams.of_service((&route.service, route.port));
            let is_root = route.strip_path || route.path.is_empty();

            Some(PageRequest {
                route: failing_routes::name(route),
                replica: replicas.first()?.address.into(),
                authority: route.domain.to_string(),
                target: if is_root { "/" } else { &route.path }.to_owned(),
            })
        })
        .collect()
}

/// Returns false if a working replica may fail a plain request, as without the user's headers.
fn has_front_page(deployment: &Deployment, route: &RouteSpec) -> bool {
    let rules = &route.rules;
    let service = deployment.spec().services.get(&route.service);

    service.is_some_and(|service| !service.rollout.ignores_responses)
        && !route.domain.as_str().contains('*')
        && rules.redirect.is_none()
        && rules.forward_auth.is_none()
        && !rules.upstream_tls
}
