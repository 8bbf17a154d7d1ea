//! Rejects a route that admits everyone, although the compose file restricts its service.
//!
//! `jaco init` converts labels and networks once. Without this check, a login that is added to them
//! later would have no effect.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::logins::LoginSecrets;
use super::proxy::Proxies;
use super::route::StarterRoute;
use super::service::StarterService;
use super::{labelled_services, proxied_routes};
use crate::findings::Findings;
use crate::route_rules::covers;
use crate::spec::{DeploymentSpec, RouteSpec};
use crate::yaml::scalar::parse_bool;
use crate::yaml::{YamlEntry, YamlNode};

/// The variables with which nginx-proxy decides who reaches a service.
const PROXY_VARIABLES: [&str; 4] = [
    "NETWORK_ACCESS",
    "VIRTUAL_HOST",
    "VIRTUAL_HOST_MULTIPORTS",
    "VIRTUAL_PATH",
];

/// Checks the routes of `spec` against the labels of `compose`. `jaco` is the source of the routes.
pub(crate) fn check_guards(
    compose: &YamlNode,
    inactive: &[YamlEntry],
    jaco: &YamlNode,
    spec: &DeploymentSpec,
    findings: &Findings,
) {
    // The spec has the routes in the order of the file, followed by their aliases.
    let routes = Vec::from_iter(spec.routes.iter().zip(jaco.items("routes")).enumerate());
    if routes.is_empty() {
        return;
    }

    for (index, (route, entry)) in &routes {
        if spec
            .services
            .get(&route.service)
            .is_some_and(|service| spec.is_enclosed(service))
        {
            let message = format!(
                "{} has only `internal` networks, so the ingress of other nodes cannot reach it; \
                 add a network without `internal` to the service, or remove this route",
                route.service
            );
            findings.invalid(entry.at, format!("routes[{index}]"), message);
        }
    }

    let all = compose.section("services").iter().chain(inactive);
    let all = Vec::from_iter(all.map(StarterService::new));
    let labelled = labelled_services(compose, inactive);
    let proxies = Proxies::new(compose, all.iter().collect());

    let all_declared = proxied_routes(&labelled, &proxies, &mut LoginSecrets::new("labels"));

    for declared in all_declared.iter().filter(|declared| is_guarded(declared)) {
        let (mut above, mut below): (Vec<_>, Vec<_>) = routes
            .iter()
            .filter(|(_, (route, _))| has_site_of(route, declared, &all_declared))
            .partition(|(_, (route, _))| covers(&route.path, &declared.path));

        // On each domain, the longest path serves.
        above.sort_by_key(|(_, (route, _))| (&route.domain, Reverse(route.path.len())));
        above.dedup_by_key(|(_, (route, _))| &route.domain);

        below.retain(|(_, (route, _))| {
            let is_closer = |other: &StarterRoute<'_>| {
                other.domain == declared.domain
                    && other.path.len() > declared.path.len()
                    && covers(&other.path, &route.path)
            };
            covers(&declared.path, &route.path) && !all_declared.iter().any(is_closer)
        });

        for (index, (route, entry)) in above.into_iter().chain(below) {
            if route.service.as_str() == declared.service
                && route.rules.allow.is_empty()
                && !route.rules.has_login()
                && !is_public(entry)
            {
                let message = format!(
                    "the proxy's settings for {} may restrict {}{}, and this route admits \
                     everyone; add `basic_auth`, `forward_auth` or `allow`, or else `public: true`",
                    declared.service, route.domain, declared.path
                );
                findings.invalid(entry.at, format!("routes[{index}]"), message);
            }
        }
    }
}

/// Returns the labels and variables with which each service instructs a proxy.
pub(crate) fn proxy_settings(compose: &YamlNode) -> BTreeMap<String, BTreeSet<String>> {
    let services = Vec::from_iter(compose.section("services").iter().map(StarterService::new));
    let middlewares: BTreeSet<String> = services
        .iter()
        .flat_map(|service| labels_with(service, "traefik.http.middlewares."))
        .collect();

    let settings = |service: &StarterService<'_>| {
        let variables = service
            .environment
            .iter()
            .filter(|(name, _)| PROXY_VARIABLES.contains(name))
            .map(|(name, value)| format!("{name}={value}"));
        let mut settings: BTreeSet<String> = labels_with(service, "traefik.")
            .chain(labels_with(service, "caddy"))
            .chain(variables)
            .collect();

        // Traefik may ignore a service that loses this label and keeps its routers.
        let has_routers = service
            .labels_below("traefik.http.routers.")
            .next()
            .is_some();
        if has_routers && service.label("traefik.enable").is_none() {
            settings.insert("traefik.enable=".to_owned());
        }

        // Any service can define the middleware of another.
        let mut keys = service.labels.keys();
        if keys.any(|key| key.ends_with(".middlewares")) {
            settings.extend(middlewares.iter().cloned());
        }
        settings
    };

    services
        .iter()
        .map(|service| (service.name.to_owned(), settings(service)))
        .collect()
}

fn labels_with(service: &StarterService<'_>, prefix: &str) -> impl Iterator<Item = String> {
    service
        .labels_below(prefix)
        .map(move |(key, label)| (format!("{prefix}{key}"), label.text))
        .filter(|(key, _)| !is_about_transport(key))
        .map(|(key, text)| format!("{key}={text}"))
}

/// Returns true for a label that cannot change who reaches a service.
fn is_about_transport(key: &str) -> bool {
    matches!(
        Vec::from_iter(key.split('.'))[..],
        ["traefik", "docker" | "swarm", ..]
            | ["traefik", "http", "services", ..]
            | ["traefik", "http", "routers", _, "tls"]
            | [
                "traefik",
                "http",
                "routers",
                _,
                "tls",
                "certresolver" | "domains",
                ..
            ]
    )
}

/// Returns true if `route` is on the site of `declared`. A copy of the project, such as staging,
/// has other domains than the labels, and is compared by its service.
fn has_site_of(route: &RouteSpec, declared: &StarterRoute<'_>, all: &[StarterRoute<'_>]) -> bool {
    let has_domain =
        |other: &StarterRoute<'_>| other.domain.as_deref() == Some(route.domain.as_str());

    has_domain(declared)
        || route.service.as_str() == declared.service && !all.iter().any(has_domain)
}

fn is_guarded(declared: &StarterRoute<'_>) -> bool {
    declared.keys.is_guarded() || declared.keys.lacks_guard
}

fn is_public(route: &YamlNode) -> bool {
    let text = route.get("public").and_then(YamlNode::as_text);

    text.and_then(parse_bool) == Some(true)
}
