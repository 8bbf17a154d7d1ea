//! The route table of a node: domains, paths and published ports with their upstreams. See
//! `docs/concepts/ingress.md`.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `route_rules`, `rate_limit` | the clients that a route admits |
//! | `upstreams`, `balance` | the choice of a replica, and retries |
//! | `protocol`, `compression` | the HTTP version for a replica, and the encoding for a client |
//! | `approval` | certificates on demand |
//! | `front_pages` | the leader's own requests after going back |
//! | `trust` | load balancers in front of the cluster |
//! | `previews` | the login and the routes of previews |
//! | `certs`, `dns_records` | the certificates of domains, and their records in managed zones |
//! | `listeners` | connection limits |
//!
//! Invariants (`tests/node/ingress/ingress_props.rs`): the longest path that matches on a segment
//! boundary wins; only serving replicas are listed, each at the port of its own revision.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use route_rules::{ROLLOUT_HOLD, RoutePolicy};
use upstreams::{DeploymentUpstreams, Frontend};

use self::previews::PreviewLogin;
use self::versions::RouteVersions;
use crate::cluster::certs::{Challenge, Issued};
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::state::ClusterState;
use crate::id::{
    ANY_DOMAIN, DeploymentName, Domain, NodeName, ServiceName, find_by_host, is_address, is_domain,
};
use crate::manifest::openings::Opening;
use crate::manifest::route_rules::{ForwardAuth, RouteRules, covers};
use crate::manifest::spec::{Content, Protocol, RouteSpec};
use crate::path_spellings::{self, dots, has_dot_segments};
use crate::time::Timestamp;

pub mod approval;
pub mod balance;
pub mod certs;
pub mod compression;
pub mod cors;
pub(crate) mod decide;
pub mod dns_records;
pub mod error_pages;
pub mod exposed_api;
pub mod front_pages;
pub mod handshakes;
pub mod htpasswd;
pub mod listeners;
pub mod login_servers;
mod outgoing;
pub mod port_forwards;
pub mod port_passage;
pub mod previews;
pub mod protocol;
pub mod rate_limit;
pub mod redirect;
pub mod response_samples;
pub mod route_rules;
pub mod slow_requests;
pub mod trust;
mod upstreams;
pub mod versions;
pub mod view;

pub use upstreams::Upstream;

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
    /// The addresses of databases that a standby has replaced. Connections to them are closed.
    pub former_primaries: BTreeSet<Ipv4Addr>,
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
    /// `None` for a plain route, whose requests then skip every check.
    pub policy: Option<Arc<RoutePolicy>>,
}

impl Route {
    /// Returns every replica that the ingress may connect to for this route.
    pub fn all_upstreams(&self) -> impl Iterator<Item = &Upstream> {
        let others = self.policy.iter();
        let others = others.flat_map(|it| it.canary.iter().chain(it.authenticators.iter()));
        self.upstreams.iter().chain(others)
    }

    /// Returns true if the hosts of the route's domain get their certificates on demand.
    pub fn is_on_demand(&self) -> bool {
        (self.policy.as_ref()).is_some_and(|it| it.rules.on_demand.is_some())
    }

    /// Returns the route's own service and its canary.
    fn services(&self) -> Vec<(DeploymentName, ServiceName)> {
        self.policy
            .iter()
            .filter_map(|policy| policy.rules.canary.as_ref())
            .map(|canary| &canary.service)
            .chain([&self.service])
            .map(|service| (self.deployment.clone(), service.clone()))
            .collect()
    }

    fn forward_auth(&self) -> Option<&ForwardAuth> {
        self.policy.as_ref()?.rules.forward_auth.as_ref()
    }

    /// Returns the policy if it keeps some clients out.
    fn protection(&self) -> Option<&RoutePolicy> {
        self.policy.as_deref().filter(|it| it.rules.is_protected())
    }

    /// Returns true if this route rejects requests that `other` may admit.
    fn is_stricter_than(&self, other: &Self) -> bool {
        self.policy
            .as_ref()
            .is_some_and(|ours| match &other.policy {
                Some(theirs) => ours.rules.is_stricter_than(&theirs.rules),
                None => ours.rules.is_stricter_than(&RouteRules::default()),
            })
    }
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
    /// Maximum time for which a new connection waits, while a standby takes over.
    pub hold: Option<Duration>,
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
        let mut routes = self.routes_of(host)?.iter();
        routes.find(|route| covers(&route.path, path))
    }

    /// Returns the routes of the most specific domain: the host itself, its wildcard, or `*`.
    fn routes_of(&self, host: &str) -> Option<&Vec<Route>> {
        find_by_host(host, |name| self.domains.get(name)).or_else(|| self.domains.get(ANY_DOMAIN))
    }

    /// Returns true if `host` may get a certificate on demand.
    pub fn is_on_demand(&self, host: &str) -> bool {
        let route = self.routes_of(host).and_then(|routes| routes.first());
        route.is_some_and(Route::is_on_demand) && is_domain(host)
    }

    /// Returns the domains that a CA is validating for their first certificate.
    pub fn domains_in_validation(&self) -> BTreeSet<Domain> {
        let is_marked = |route: &Route| {
            route
                .policy
                .as_ref()
                .is_some_and(|policy| policy.is_being_validated)
        };

        self.domains
            .iter()
            .filter(|(_, routes)| routes.iter().any(is_marked))
            .map(|(domain, _)| domain.clone())
            .collect()
    }

    /// Returns true if any domain has certificates on demand.
    pub fn has_on_demand(&self) -> bool {
        self.domains.values().flatten().any(Route::is_on_demand)
    }

    /// Returns true if the application may take `path`, which matched `route`, for the path of a
    /// route that keeps out more clients. `path` must be as the client sent it.
    ///
    /// A login server has its own rules for paths, and may admit `/public/../admin` by its prefix.
    /// With `forward_auth`, every path with dot segments is therefore ambiguous.
    pub fn is_ambiguous(&self, host: &str, path: &str, route: &Route) -> bool {
        if route.forward_auth().is_some() && has_dot_segments(path) {
            return true;
        }

        let routes = self.routes_of(host).map_or(&[][..], Vec::as_slice);
        let prefixes = routes.iter().filter_map(|other| {
            let prefix = other.policy.as_ref()?.guarded_prefix.as_deref()?;
            Some((other, prefix))
        });
        let is_guarded = prefixes.clone().next().is_some();
        is_guarded
            && path_spellings::readings(path).iter().any(|reading| {
                let mut matching = prefixes.clone().filter(|(_, it)| covers(it, reading));
                let longest = matching.clone().map(|(_, prefix)| prefix.len()).max();
                matching.any(|(other, prefix)| {
                    Some(prefix.len()) == longest && other.is_stricter_than(route)
                })
            })
    }

    /// Returns the hashes of the blobs that the routes need: users and error pages.
    pub fn needed_blobs(&self) -> BTreeSet<String> {
        let policies = self.domains.values().flatten().flat_map(|it| &it.policy);
        policies.flat_map(|it| it.rules.blobs()).cloned().collect()
    }

    /// Hands each route the blobs that it needs. Without its users, a route admits no client.
    pub fn add_blobs(&mut self, blobs: &BTreeMap<String, Arc<Content>>) {
        let routes = self.domains.values_mut().flatten();
        for policy in routes.flat_map(|it| &mut it.policy).map(Arc::make_mut) {
            let needed = policy.rules.blobs();
            let loaded = needed.filter_map(|it| Some((it.clone(), Arc::clone(blobs.get(it)?))));
            policy.blobs = loaded.collect();
        }
    }

    /// Returns the name of the certificate for clients that send no server name: an IP address.
    pub fn address_certificate(&self) -> Option<&Domain> {
        (self.certificates.keys()).find(|name| is_address(name.as_str()))
    }

    /// Returns true if any domain is routed, so the HTTP listener is needed.
    pub fn needs_http(&self) -> bool {
        !self.domains.is_empty()
    }
}

/// Returns the path to match prefixes against, with plain and percent-encoded dot segments
/// resolved. Returns `None` if the path escapes the root.
pub fn matched_path(path: &str) -> Option<Cow<'_, str>> {
    let may_hide = |segment: &str| {
        let plain = segment.len() <= 6 && segment.starts_with(['.', '%']);
        plain && dots(segment).is_some()
    };
    let has_dots = path.bytes().any(|byte| matches!(byte, b'.' | b'%'));
    if !has_dots || !path.split('/').any(may_hide) {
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

/// Builds this node's route table: every route and published port, with the replicas that it can
/// reach.
pub fn table(state: &ClusterState, node: &NodeName) -> RouteTable {
    let mut table = RouteTable::default();
    let members = state.nodes.values().flat_map(|node| node.addresses());
    table.members = members.map(|address| address.to_canonical()).collect();
    table.former_primaries = state.former_primaries();
    for deployment in state
        .deployments
        .values()
        .filter(|deployment| !deployment.deleting)
    {
        let upstreams = DeploymentUpstreams::of(state, node, deployment);
        add_routes(&mut table, state, deployment, &upstreams);
        add_ports(&mut table, node, deployment, &upstreams);
    }
    add_certificates(&mut table, state);
    remove_foreign_addresses(&mut table, state, node);
    for routes in table.domains.values_mut() {
        routes.sort_by_key(|route| std::cmp::Reverse(route.path.len()));
        mark_protected_siblings(routes);
        name_sticky_cookies(routes);
    }
    guard_identity_headers(&mut table);
    resolve_login_servers(&mut table);
    table
}

/// Finds the replicas for each `forward_auth` that names a domain.
///
/// Only that exact domain counts, since the application behind a wildcard might approve every
/// request. A protected route does not count either, since asking it would bypass its protection.
fn resolve_login_servers(table: &mut RouteTable) {
    let resolve = |route: &Route| {
        let rules = &route.policy.as_ref()?.rules;
        let auth = rules.forward_auth.as_ref()?;
        let is_routed = auth.port.is_none() && table.domains.contains_key(auth.host.as_str());
        let path = auth.path.split('?').next().filter(|_| is_routed)?;
        let server = table.find(&auth.host, path)?;

        let owner = rules.auth_owner.as_ref();
        if owner.is_some_and(|owner| *owner != server.deployment)
            || server.protection().is_some()
            || has_dot_segments(path)
            || table.is_ambiguous(&auth.host, path, server)
        {
            return None;
        }

        let stripped = if server.strip_path { &*server.path } else { "" };
        let rest = auth.path.strip_prefix(stripped)?.trim_start_matches('/');
        let uses_tls = (server.policy.as_ref()).is_some_and(|policy| policy.rules.upstream_tls);
        Some((Arc::clone(&server.upstreams), format!("/{rest}"), uses_tls))
    };

    let servers: Vec<_> = table.domains.values().flatten().map(resolve).collect();
    for (route, server) in table.domains.values_mut().flatten().zip(servers) {
        if let (Some(policy), Some(server)) = (&mut route.policy, server) {
            let policy = Arc::make_mut(policy);
            (policy.authenticators, policy.auth_path, policy.auth_tls) = server;
        }
    }
}

/// Protects the user headers that a service trusts on all routes that can reach it, on any domain.
fn guard_identity_headers(table: &mut RouteTable) {
    let mut trusted: BTreeMap<(DeploymentName, ServiceName), Option<ForwardAuth>> = BTreeMap::new();
    for route in table.domains.values().flatten() {
        if let Some(auth) = route.forward_auth() {
            for service in route.services() {
                add_identity_headers(trusted.entry(service).or_default(), auth);
            }
        }
    }

    for route in table.domains.values_mut().flatten() {
        for service in route.services() {
            if let Some(Some(auth)) = trusted.get(&service) {
                let policy = Arc::make_mut(route.policy.get_or_insert_default());
                add_identity_headers(&mut policy.service_auth, auth);
            }
        }
    }
}

fn add_identity_headers(all: &mut Option<ForwardAuth>, auth: &ForwardAuth) {
    let headers = &mut all.get_or_insert_with(|| auth.clone()).headers;

    headers.retain(|name| !auth.headers.contains(name));
    headers.extend_from_slice(&auth.headers);
}

/// Returns true if any route has a rate limit, so that nodes must report their usage to each other.
pub fn has_rate_limits(state: &ClusterState) -> bool {
    let mut routes = state.deployments.values().flat_map(|it| &it.spec().routes);
    routes.any(|route| route.rules.rate_limit.is_some())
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
            if let Some(policy) = route.policy.as_mut().map(Arc::make_mut) {
                policy.canary = Arc::default();
                policy.authenticators = Arc::default();
                policy.blobs.clear();
                policy.versions = None;
            }
        }
        self
    }
}

fn add_routes(
    table: &mut RouteTable,
    state: &ClusterState,
    deployment: &Deployment,
    upstreams: &DeploymentUpstreams<'_>,
) {
    let login = PreviewLogin::of(state, deployment).map(Arc::new);

    for route in outgoing::served_routes(deployment).iter() {
        let frontend = Frontend::Route(&route.domain, &route.path);
        let backend = (&route.service, route.port);
        let exposed = |all| {
            outgoing::without_unexposed(deployment, &route.service, Opening::Route(route), all)
        };
        let mut serving = exposed(upstreams.behind(frontend, backend));
        let awaits_replica = deployment.move_hold.is_some()
            || serving.is_empty() && is_being_replaced(deployment, &route.service);
        if serving.is_empty() && !awaits_replica && route.rules.canary.is_none() {
            serving = exposed(upstreams.on_silent_nodes(frontend, backend));
        }

        let mut policy = policy(route, deployment, upstreams, awaits_replica);
        if let Some(versions) =
            RouteVersions::of(deployment, &route.service, &serving, &upstreams.canaries)
        {
            policy.get_or_insert_default().versions = Some(Arc::new(versions));
        }
        if let Some((policy, login)) = policy.as_mut().zip(login.as_ref()) {
            policy.set_preview_login(Arc::clone(login));
        }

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
                upstreams: serving,
                policy: policy.map(Arc::new),
            });
    }
}

/// Returns true if a service that used to run is about to get a new replica. One that has failed,
/// or waits for an image or another service outside a rollout, may not come at all.
fn is_being_replaced(deployment: &Deployment, name: &ServiceName) -> bool {
    let is_in_transit = |replica: &Arc<Replica>| {
        let is_new = matches!(
            replica.state(),
            ReplicaState::Pending | ReplicaState::Starting
        ) && replica.restarts.total == 0
            && replica.observed.cause.is_none();
        is_new || replica.phase != Phase::Active
    };

    let service = deployment.spec().services.get(name);
    let is_wanted = service.is_some_and(|service| service.replicas > 0);
    let has_run = deployment.ran_whole.is_some();

    deployment.is_rolling_out(name)
        || is_wanted && has_run && deployment.replicas_of(name).any(is_in_transit)
}

fn policy(
    route: &RouteSpec,
    deployment: &Deployment,
    upstreams: &DeploymentUpstreams<'_>,
    awaits_replica: bool,
) -> Option<RoutePolicy> {
    let rules = &route.rules;
    if rules.is_empty() && deployment.maintenance.is_none() && !awaits_replica {
        return None;
    }
    let mut policy = RoutePolicy::new(&format!("{}{}", route.domain, route.path), rules.clone());
    policy.maintenance.clone_from(&deployment.maintenance);
    policy.awaits_replica = awaits_replica;
    if let Some(canary) = &rules.canary {
        policy.canary = upstreams.of_service((&canary.service, canary.port));
    }
    if let Some(auth) = &rules.forward_auth
        && let Some(port) = auth.port
    {
        policy.authenticators = upstreams.of_service((&ServiceName::new(&auth.host), port));
    }
    Some(policy)
}

/// Marks the routes of a domain if a request could bypass the protection of one through another.
fn mark_protected_siblings(routes: &mut [Route]) {
    let Some(first) = routes.first() else { return };
    let differs = |other: &Route| first.is_stricter_than(other) || other.is_stricter_than(first);

    if routes.iter().any(differs) {
        for route in routes {
            let [literal, _] = path_spellings::readings(&route.path);
            Arc::make_mut(route.policy.get_or_insert_default()).guarded_prefix = Some(literal);
        }
    }
}

/// Gives each service its own cookie if a domain has several with `sticky`.
fn name_sticky_cookies(routes: &mut [Route]) {
    let is_sticky = |route: &Route| {
        route
            .policy
            .as_ref()
            .is_some_and(|policy| policy.rules.sticky)
    };
    let sticky = routes.iter().filter(|route| is_sticky(route));
    let services: BTreeSet<&ServiceName> = sticky.map(|route| &route.service).collect();
    if services.len() < 2 {
        return;
    }

    for route in routes.iter_mut().filter(|route| is_sticky(route)) {
        Arc::make_mut(route.policy.get_or_insert_default()).name_cookie_after(&route.service);
    }
}

/// Removes the certificates for the addresses of other members. A client that connects to an
/// address sends no server name, so the ingress cannot choose among several.
fn remove_foreign_addresses(table: &mut RouteTable, state: &ClusterState, node: &NodeName) {
    let others = state.nodes.values().filter(|other| other.name != *node);
    for address in others.flat_map(|other| other.addresses()) {
        table.certificates.remove(address.to_string().as_str());
    }
}

fn add_certificates(table: &mut RouteTable, state: &ClusterState) {
    let is_served = |route: &Route| route.tls && !route.is_on_demand();
    for certificate in state.certs.values() {
        if let Some(challenge) = certificate.order.as_ref().and_then(|o| o.http_challenge()) {
            let Challenge { token, answer } = challenge.clone();
            table.challenges.insert(token, answer);

            if certificate.newest().is_none()
                && let Some(routes) = table.domains.get_mut(&certificate.domain)
            {
                for route in routes.iter_mut().filter(|route| is_served(route)) {
                    Arc::make_mut(route.policy.get_or_insert_default()).is_being_validated = true;
                }
            }
        }
        let routes = table.domains.get(&certificate.domain);
        let routed = routes.is_some_and(|routes| routes.iter().any(is_served));
        let routed = routed || table.is_on_demand(certificate.domain.as_str());
        if let Some(issued) = certificate.newest().filter(|_| routed) {
            let domain = certificate.domain.clone();
            table.certificates.insert(domain, Arc::clone(issued));
        }
    }
    let is_ordered = |domain: &Domain| certs::import::covering(state, domain).is_none();
    table.certificates.retain(|domain, _| is_ordered(domain));
    for (name, imported) in certs::import::in_use(state) {
        let issued = Arc::clone(&imported.issued);
        table.certificates.insert(name.clone(), issued);
    }
    if let (Some(cluster), false) = (&state.cluster, state.certs.is_empty()) {
        let answer = certs::probe_answer(cluster);
        table
            .challenges
            .insert(certs::probe_token().to_owned(), answer);
    }
}

fn add_ports(
    table: &mut RouteTable,
    node: &NodeName,
    deployment: &Deployment,
    upstreams: &DeploymentUpstreams<'_>,
) {
    let services = deployment.spec().services.iter();
    for (name, service) in services.filter(|(_, service)| !service.ports.is_empty()) {
        let host_ports = &service.host_ports;
        let runs_here = deployment
            .replicas_of(name)
            .any(|replica| replica.node == *node);
        let hold = deployment.is_taking_over(name).then_some(ROLLOUT_HOLD);

        for port in &service.ports {
            let frontend = Frontend::Port(port.host, port.protocol);
            let exposed =
                |all| outgoing::without_unexposed(deployment, name, Opening::Port(port), all);
            let mut serving = exposed(upstreams.behind(frontend, (name, port.container)));
            if hold.is_some() {
                serving = Arc::default();
            } else if serving.is_empty() {
                serving = exposed(upstreams.on_silent_nodes(frontend, (name, port.container)));
            }

            if host_ports.contains(&(port.host, port.protocol)) {
                Arc::make_mut(&mut serving).retain(|upstream| upstream.local);
                if serving.is_empty() && !runs_here {
                    continue;
                }
            }

            let route = PortRoute {
                deployment: deployment.name.clone(),
                service: name.clone(),
                proxy_protocol: port.proxy_protocol,
                is_local: port.is_local,
                upstreams: serving,
                hold,
            };
            table.ports.insert((port.host, port.protocol), route);
        }
    }
}
