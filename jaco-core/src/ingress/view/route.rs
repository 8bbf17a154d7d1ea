//! Views of routes: their rows in `jaco status`, and the details of a domain.

use std::collections::BTreeSet;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::route_rules;
use crate::cluster::deployment::{Deployment, Phase};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Domain, NodeName, ServiceName};
use crate::ingress::{RESPONSE_TIMEOUT, login_servers};
use crate::manifest::route_rules::RouteRules;
use crate::manifest::spec::{PublishedPort, RouteSpec};
use crate::network::mesh;

/// A route in the output of `jaco status` and `jaco get routes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteRow {
    pub domain: Domain,
    pub path: String,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub port: u16,
    pub tls: bool,
    /// The target of a route that only redirects. Such a route has no service and no port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<String>,
    /// A short description of each rule, and of the maintenance if there is one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<String>,
}

/// The output of `jaco get route`, for a domain or a published port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DomainDetail {
    pub domain: Domain,
    /// The routes, in match order.
    pub routes: Vec<DomainRoute>,
}

/// A route of a domain, with its replica counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DomainRoute {
    pub path: String,
    pub catch_all: bool,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub port: u16,
    pub tls: bool,
    pub strip_path: bool,
    /// The timeout for a replica to start its response. Absent for published ports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_timeout_seconds: Option<u64>,
    pub ready_replicas: usize,
    pub total_replicas: usize,
    /// Any problem with the route, such as the queried node being unable to reach a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The target of a route that only redirects. Such a route has no service and no port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<String>,
    /// A short description of each rule, and of the maintenance if there is one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<String>,
}

/// Returns the routes of one deployment, in file order.
pub fn rows(deployment: &Deployment) -> Vec<RouteRow> {
    if deployment.deleting {
        return Vec::new();
    }
    let row = |route: &crate::manifest::spec::RouteSpec| RouteRow {
        domain: route.domain.clone(),
        path: route.path.clone(),
        deployment: deployment.name.clone(),
        service: route.service.clone(),
        port: route.port,
        tls: route.tls,
        redirect: route_rules::redirect(&route.rules),
        rules: route_rules::describe(&route.rules, deployment.maintenance.as_ref()),
    };
    deployment.spec().routes.iter().map(row).collect()
}

/// Returns a domain's routes in match order, as `node` serves them. If `domain` is a number,
/// returns the service behind that published port instead.
///
/// # Errors
///
/// `route_not_found`.
pub fn detail(
    state: &ClusterState,
    node: &NodeName,
    domain: &Domain,
) -> Result<DomainDetail, Error> {
    let port = domain.as_str().parse::<u16>().ok();
    let published: BTreeSet<u16> = live(state).flat_map(ports).map(|(_, it)| it.host).collect();
    let matches = |address: &str| {
        let at = address
            .rsplit_once(':')
            .and_then(|(_, port)| port.parse().ok());
        match port {
            Some(_) => at == port,
            None => !at.is_some_and(|at| published.contains(&at)),
        }
    };
    let closed = closed(state, matches);
    let mut routes = Vec::new();
    for deployment in live(state) {
        let specs = deployment.spec().routes.iter();
        let specs = specs.filter(|route| route.domain == *domain).cloned();
        let ports = ports(deployment).filter(|(_, it)| Some(it.host) == port);
        let ports = ports.map(|(service, port)| RouteSpec {
            domain: domain.clone(),
            path: String::new(),
            service: service.clone(),
            port: port.container,
            tls: false,
            strip_path: false,
            response_timeout: None,
            rules: RouteRules::default(),
        });
        let maintenance = deployment.maintenance.as_ref().filter(|_| port.is_none());
        for route in specs.chain(ports) {
            let active = || {
                deployment
                    .replicas_of(&route.service)
                    .filter(|r| r.phase == Phase::Active)
            };
            let ready = active().filter(|replica| replica.is_serving()).count();
            let reached = active()
                .filter(|r| r.is_serving() && mesh::reaches(state, node, &r.node))
                .count();
            let is_forwarded = deployment.spec().services.contains_key(&route.service);
            let notes = note(node, ready, reached).filter(|_| is_forwarded);
            let notes = notes.into_iter().chain(closed.clone());
            let notes = notes.chain(login_servers::problem(state, &route));
            let notes: Vec<String> = notes.collect();
            routes.push(DomainRoute {
                path: route.path.clone(),
                catch_all: route.path.is_empty(),
                deployment: deployment.name.clone(),
                service: route.service.clone(),
                port: route.port,
                tls: route.tls,
                strip_path: route.strip_path,
                response_timeout_seconds: (port.is_none() && is_forwarded).then(|| {
                    let timeout = route.response_timeout.unwrap_or(RESPONSE_TIMEOUT);
                    timeout.as_secs()
                }),
                ready_replicas: ready,
                total_replicas: active().count(),
                note: (!notes.is_empty()).then(|| notes.join("; ")),
                redirect: route_rules::redirect(&route.rules),
                rules: route_rules::describe(&route.rules, maintenance),
            });
        }
    }
    if routes.is_empty() {
        let message = match port {
            Some(port) => format!("no deployment publishes the port {port}"),
            None => format!("no deployment routes the domain \"{domain}\""),
        };
        return Err(Error::new(ErrorCode::RouteNotFound, message));
    }
    routes.sort_by_key(|route| std::cmp::Reverse(route.path.len()));
    Ok(DomainDetail {
        domain: domain.clone(),
        routes,
    })
}

fn live(state: &ClusterState) -> impl Iterator<Item = &Arc<Deployment>> {
    state.deployments.values().filter(|it| !it.deleting)
}

fn ports(deployment: &Arc<Deployment>) -> impl Iterator<Item = (&ServiceName, &PublishedPort)> {
    let services = deployment.spec().services.iter();
    services.flat_map(|(name, service)| service.ports.iter().map(move |port| (name, port)))
}

/// Returns a note for each matching listener that a node failed to open.
fn closed(state: &ClusterState, matches: impl Fn(&str) -> bool) -> Vec<String> {
    let nodes = state.nodes.values();
    let all = nodes.flat_map(|node| {
        let closed = node.report.iter().flat_map(|report| &report.closed);
        closed.map(move |(address, reason)| (&node.name, address, reason))
    });
    let matching = all.filter(|(_, address, _)| matches(address));
    let note = |(node, address, reason)| format!("{node} cannot listen on {address}: {reason}");
    matching.map(note).collect()
}

fn note(node: &NodeName, ready: usize, reached: usize) -> Option<String> {
    match (ready, reached) {
        (0, _) => Some("no replica is ready: requests get 502".to_owned()),
        (_, 0) => Some(format!(
            "{node} cannot reach any ready replica: the mesh between them is down"
        )),
        _ => None,
    }
}
