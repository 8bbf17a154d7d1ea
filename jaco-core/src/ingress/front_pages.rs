//! Chooses the requests with which the leader checks the routes of a deployment.

use std::net::SocketAddr;

use super::certs::Probed;
use super::upstreams::{DeploymentUpstreams, Frontend, Upstream};
use super::view::failing_routes;
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::state::ClusterState;
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::RouteSpec;

/// The statuses of a failing application. 501 and 505 only reject the request.
const SERVER_ERRORS: [u16; 4] = [500, 502, 503, 504];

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
            Some(request(route, replicas.first()?))
        })
        .collect()
}

/// Returns the route by which the versions of a service can be compared.
pub(crate) fn compared_route<'a>(
    deployment: &'a Deployment,
    service: &ServiceName,
) -> Option<&'a RouteSpec> {
    failing_routes::running_routes(deployment)
        .find(|route| route.service == *service && has_front_page(deployment, route))
}

/// Returns a request for a route to one of the replicas that `is_wanted` selects.
pub(crate) fn request_to(
    state: &ClusterState,
    leader: &NodeName,
    deployment: &Deployment,
    route: &RouteSpec,
    is_wanted: impl Fn(&Replica) -> bool,
) -> Option<PageRequest> {
    let frontend = Frontend::Route(&route.domain, &route.path);
    let upstreams = DeploymentUpstreams::of(state, leader, deployment)
        .behind(frontend, (&route.service, route.port));

    let mut replicas = upstreams.iter();
    let upstream = replicas.find(|upstream| is_wanted(&deployment.replicas[&upstream.replica]))?;
    Some(request(route, upstream))
}

/// Returns the status of an answer that shows a failing application.
pub(crate) fn server_error(answer: &Probed) -> Option<u16> {
    match answer {
        Probed::Answered { status, .. } if SERVER_ERRORS.contains(status) => Some(*status),
        _ => None,
    }
}

fn request(route: &RouteSpec, upstream: &Upstream) -> PageRequest {
    let is_root = route.strip_path || route.path.is_empty();

    PageRequest {
        route: failing_routes::name(route),
        replica: upstream.address.into(),
        authority: route.domain.to_string(),
        target: if is_root { "/" } else { &route.path }.to_owned(),
    }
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
