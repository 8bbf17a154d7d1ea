//! The route table of a node: domains, paths and published ports with their upstreams. See
//! `docs/concepts/ingress.md`.
//!
//! Invariants (`tests/ingress_props.rs`): the longest path that matches on a segment boundary wins;
//! only serving replicas are listed, each at the port of its own revision.

mod upstreams;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::certs;
use crate::cluster::certs::{Challenge, Issued};
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Domain, NodeName, ServiceName};
use crate::manifest::spec::Protocol;
use crate::time::Timestamp;
pub use upstreams::Upstream;
use upstreams::{DeploymentUpstreams, Frontend};

/// The default timeout for a replica to start its response.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Everything that a node's ingress serves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteTable {
    /// The routes of each domain in match order, longest path first.
    pub domains: BTreeMap<Domain, Vec<Route>>,
    /// The published ports, by host port and protocol.
    pub ports: BTreeMap<(u16, Protocol), PortRoute>,
    /// The TLS certificates to serve, by domain.
    pub certificates: BTreeMap<Domain, Arc<Issued>>,
    /// The ACME challenge responses, by token.
    pub challenges: BTreeMap<String, String>,
    /// The addresses of the members' hosts. Traffic of their containers reaches other nodes from
    /// these addresses, so they are never trusted as load balancers.
    pub members: BTreeSet<IpAddr>,
}

/// An HTTP route of a domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The path prefix, or empty to match every path.
    pub path: String,
    pub strip_path: bool,
    /// Maximum time from the end of a request to the start of its response, if not the default.
    pub response_timeout: Option<Duration>,
    pub tls: bool,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub upstreams: Arc<Vec<Upstream>>,
}

/// A published port and its upstreams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortRoute {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    /// True if the client's address is sent to replicas using the PROXY protocol.
    pub proxy_protocol: bool,
    /// True if the port is opened only on this node's loopback address.
    pub is_local: bool,
    pub upstreams: Arc<Vec<Upstream>>,
}

/// The requests and connections in progress from one node to one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InFlight {
    /// HTTP requests whose response has not ended.
    pub requests: usize,
    /// Forwarded TCP connections that are open.
    pub connections: usize,
}

impl RouteTable {
    /// Finds the route for a host and path. `host` must not include a port.
    pub fn find(&self, host: &str, path: &str) -> Option<&Route> {
        let routes = match self.domains.get(host) {
            Some(routes) => routes,
            None if host.bytes().any(|byte| byte.is_ascii_uppercase()) => {
                self.domains.get(host.to_ascii_lowercase().as_str())?
            }
            None => return None,
        };
        routes.iter().find(|route| covers(&route.path, path))
    }

    /// Returns true if any domain is routed, so the HTTP listener is needed.
    pub fn needs_http(&self) -> bool {
        !self.domains.is_empty()
    }

    /// Returns true if any domain has a certificate, so the TLS listener is needed.
    pub fn needs_https(&self) -> bool {
        !self.certificates.is_empty()
    }
}

/// Returns true if `prefix` matches on a segment boundary: `/api` covers `/api` and `/api/x`.
pub fn covers(prefix: &str, path: &str) -> bool {
    match path.strip_prefix(prefix) {
        Some(rest) => prefix.is_empty() || rest.is_empty() || rest.starts_with('/'),
        None => false,
    }
}

/// Returns the path to match prefixes against, with plain and percent-encoded dot segments
/// resolved. Returns `None` if the path escapes the root.
pub fn matched_path(path: &str) -> Option<Cow<'_, str>> {
    let may_hide = |segment: &str| {
        let plain = segment.len() <= 6 && segment.starts_with(['.', '%']);
        plain && dots(segment).is_some()
    };
    if !path.split('/').any(may_hide) {
        return Some(Cow::Borrowed(path));
    }
    let mut segments: Vec<&str> = Vec::new();
    let mut ends_open = false;
    for segment in path.split('/').skip(1) {
        let dots = dots(segment);
        ends_open = dots.is_some();
        match dots {
            None => segments.push(segment),
            Some(1) => {}
            Some(_) => drop(segments.pop()?),
        }
    }
    let end = if ends_open && !segments.is_empty() {
        "/"
    } else {
        ""
    };
    Some(Cow::Owned(format!("/{}{end}", segments.join("/"))))
}

/// Returns 1 for a `.` segment and 2 for `..`, where each dot can also be written as `%2e`.
fn dots(segment: &str) -> Option<usize> {
    let mut rest = segment;
    let mut count = 0;
    while !rest.is_empty() {
        let escaped = rest
            .get(..3)
            .is_some_and(|it| it.eq_ignore_ascii_case("%2e"));
        rest = if escaped {
            &rest[3..]
        } else {
            rest.strip_prefix('.')?
        };
        count += 1;
    }
    (1..=2).contains(&count).then_some(count)
}

/// Builds this node's route table: every route and published port, with the replicas that it can
/// reach.
pub fn table(state: &ClusterState, node: &NodeName) -> RouteTable {
    let mut table = RouteTable::default();
    let members = state.nodes.values().flat_map(|node| node.addresses());
    table.members = members.map(|address| address.to_canonical()).collect();
    for deployment in state
        .deployments
        .values()
        .filter(|deployment| !deployment.deleting)
    {
        let upstreams = DeploymentUpstreams::of(state, node, deployment);
        add_routes(&mut table, deployment, &upstreams);
        add_ports(&mut table, deployment, &upstreams);
    }
    add_certificates(&mut table, state);
    for routes in table.domains.values_mut() {
        routes.sort_by_key(|route| std::cmp::Reverse(route.path.len()));
    }
    table
}

/// Time without a leader after which a member must assume that it may have been removed.
const MAX_TIME_WITHOUT_LEADER: Duration = Duration::from_secs(24 * 3600);

/// Returns true if a member has been cut off for so long that it must stop serving the cluster's
/// domains. The state's clock does not advance without a quorum, even across restarts.
pub fn is_cut_off(state: &ClusterState, hears_leader: bool, now: Timestamp) -> bool {
    !hears_leader && state.cluster.is_some() && now.since(state.clock) >= MAX_TIME_WITHOUT_LEADER
}

impl RouteTable {
    /// Removes the certificates, and the upstreams of TLS routes so that they are not served in
    /// clear text instead.
    #[must_use]
    pub fn without_tls(mut self) -> Self {
        self.certificates.clear();
        let routes = self.domains.values_mut().flatten();
        for route in routes.filter(|route| route.tls) {
            route.upstreams = Arc::default();
        }
        self
    }
}

fn add_routes(
    table: &mut RouteTable,
    deployment: &Deployment,
    upstreams: &DeploymentUpstreams<'_>,
) {
    for route in &deployment.spec().routes {
        let frontend = Frontend::Route(&route.domain, &route.path);
        table
            .domains
            .entry(route.domain.clone())
            .or_default()
            .push(Route {
                path: route.path.clone(),
                strip_path: route.strip_path,
                response_timeout: route.response_timeout,
                tls: route.tls,
                deployment: deployment.name.clone(),
                service: route.service.clone(),
                upstreams: upstreams.behind(frontend, (&route.service, route.port)),
            });
    }
}

fn add_certificates(table: &mut RouteTable, state: &ClusterState) {
    for certificate in state.certs.values() {
        if let Some(challenge) = certificate
            .order
            .as_ref()
            .and_then(|o| o.challenge.as_ref())
        {
            let Challenge { token, answer } = challenge.clone();
            table.challenges.insert(token, answer);
        }
        let routes = table.domains.get(&certificate.domain);
        let routed = routes.is_some_and(|routes| routes.iter().any(|route| route.tls));
        if let Some(issued) = certificate.newest().filter(|_| routed) {
            let domain = certificate.domain.clone();
            table.certificates.insert(domain, Arc::clone(issued));
        }
    }
    if let (Some(cluster), false) = (&state.cluster, state.certs.is_empty()) {
        let answer = certs::probe_answer(cluster);
        table
            .challenges
            .insert(certs::probe_token().to_owned(), answer);
    }
}

fn add_ports(table: &mut RouteTable, deployment: &Deployment, upstreams: &DeploymentUpstreams<'_>) {
    for (name, service) in &deployment.spec().services {
        for port in &service.ports {
            let frontend = Frontend::Port(port.host, port.protocol);
            let route = PortRoute {
                deployment: deployment.name.clone(),
                service: name.clone(),
                proxy_protocol: port.proxy_protocol,
                is_local: port.is_local,
                upstreams: upstreams.behind(frontend, (name, port.container)),
            };
            table.ports.insert((port.host, port.protocol), route);
        }
    }
}
