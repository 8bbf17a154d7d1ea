//! Rejects a route that admits everyone, although the compose file restricts its service.
//!
//! `jaco init` converts labels and networks once. Without this check, a login that is added to them
//! later would have no effect.

use std::collections::BTreeSet;

use super::logins::LoginSecrets;
use super::proxy::Proxies;
use super::route::StarterRoute;
use super::service::StarterService;
use super::{labelled_services, proxied_routes};
use crate::manifest::findings::Findings;
use crate::manifest::spec::{DeploymentSpec, RouteSpec};
use crate::manifest::yaml::scalar::parse_bool;
use crate::manifest::yaml::{YamlEntry, YamlNode};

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

    for declared in proxied_routes(&labelled, &proxies, &mut LoginSecrets::new("labels")) {
        let serving = routes
            .iter()
            .filter(|(_, (route, _))| covers(route, &declared))
            .max_by_key(|(_, (route, _))| route.path.len());

        if let Some((index, (route, entry))) = serving
            && (declared.keys.is_guarded() || declared.keys.lacks_guard)
            && route.service.as_str() == declared.service
            && !route.rules.is_protected()
            && entry
                .get("public")
                .and_then(YamlNode::as_text)
                .and_then(parse_bool)
                != Some(true)
        {
            let message = format!(
                "the proxy's settings for {} may restrict {}{}, and this route admits everyone; \
                 add `basic_auth`, `forward_auth` or `allow`, or else `public: true`",
                declared.service, route.domain, declared.path
            );
            findings.invalid(entry.at, format!("routes[{index}]"), message);
        }
    }
}

/// Returns the services whose labels turn off their routes in Traefik.
pub(crate) fn hidden_from_proxy(compose: &YamlNode) -> BTreeSet<String> {
    let services = compose.section("services").iter().map(StarterService::new);

    services
        .filter(|service| service.label("traefik.enable").and_then(parse_bool) == Some(false))
        .map(|service| service.name.to_owned())
        .collect()
}

fn covers(route: &RouteSpec, declared: &StarterRoute<'_>) -> bool {
    let rest = declared.path.strip_prefix(route.path.trim_end_matches('/'));

    declared.domain.as_deref() == Some(route.domain.as_str())
        && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
