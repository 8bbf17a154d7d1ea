//! Validation of what route rules refer to: other services, domains and certificates.

use std::collections::BTreeMap;

use crate::cidr::Block;
use crate::id::ANY_DOMAIN;
use crate::manifest::bounds::MAX_ROUTES;
use crate::manifest::compose::ComposeService;
use crate::manifest::findings::Findings;
use crate::manifest::jaco::RouteEntry;
use crate::manifest::route_rules::RouteRules;
use crate::manifest::spec::NetworkMode;

const NOT_INHERITED: &str = "a rule does not extend to longer paths";

/// Checks that the services of `canary`, `forward_auth` and `on_demand` have an address on a
/// cluster network. Unknown services are reported elsewhere.
pub(super) fn check_other_services(
    routes: &[RouteEntry],
    services: &BTreeMap<&str, &ComposeService>,
    findings: &Findings,
) {
    for other in routes.iter().flat_map(|route| &route.other_services) {
        let name = &*other.value;
        let mode = services.get(name).map(|service| &service.network_mode);
        if mode.is_some_and(|mode| *mode != NetworkMode::Networks) {
            let message = format!(
                "service {name:?} sets network_mode, so it cannot be a canary, authenticate \
                 requests or approve domains"
            );
            findings.invalid(other.at, &other.path, message);
        }
    }
}

/// Checks that each alias leads to one domain and has no route of its own.
pub(super) fn check_aliases(routes: &[RouteEntry], findings: &Findings) {
    let mut targets: BTreeMap<&str, Option<&str>> = BTreeMap::new();
    targets.extend(routes.iter().map(|route| (&*route.domain, None)));
    for route in routes {
        for alias in &route.aliases {
            let name = &*alias.value;
            if targets.len() > MAX_ROUTES {
                let message = format!("more than {MAX_ROUTES} domains and aliases");
                return findings.invalid(alias.at, &alias.path, message);
            }
            let message = match *targets.entry(name).or_insert(Some(&route.domain)) {
                Some(domain) if domain == route.domain => continue,
                Some(domain) => format!("{name:?} is already an alias of {domain:?}"),
                None => format!("alias {name:?} also has a route; remove one of them"),
            };
            findings.invalid(alias.at, &alias.path, message);
        }
    }
}

/// Checks that `on_demand` and `tls` fit each other and the domain.
pub(super) fn check_on_demand(routes: &[RouteEntry], findings: &Findings) {
    let mut by_domain = BTreeMap::new();
    for route in routes {
        let (domain, on_demand) = (&*route.domain, route.rules.on_demand.as_ref());
        let message = match (on_demand, route.tls) {
            (None, Some(true)) if domain == ANY_DOMAIN => {
                "no certificate covers every host; remove tls: auto, or add on_demand"
            }
            (None, _) => continue,
            _ if !domain.starts_with('*') => {
                r#"on_demand needs a domain such as "*" or "*.example.com"; remove it"#
            }
            (_, Some(false)) => "a domain with on_demand cannot have tls: off",
            _ if *by_domain.entry(domain).or_insert(on_demand) != on_demand => {
                "another route of this domain has a different on_demand; keep one of them"
            }
            _ => continue,
        };
        findings.invalid(route.entry.at, &route.entry.path, message);
    }
}

pub(super) fn check_prefix_redirects(routes: &[RouteEntry], findings: &Findings) {
    for route in routes.iter().filter(|route| route.rules.prefix_redirects) {
        if !route.strip_path || route.path.is_empty() {
            let message = "prefix_redirects needs a path and strip_path: true";
            findings.invalid(route.entry.at, &route.entry.path, message);
        }
    }
}

/// Adds a notice for each route that reaches a protected path or service, and lacks its checks.
pub(super) fn note_opened_paths(routes: &[RouteEntry], findings: &Findings) {
    // The protected routes by domain and service, and then by path.
    let mut protected: BTreeMap<(&str, &str), BTreeMap<&str, &RouteEntry>> = BTreeMap::new();
    let mut by_path = BTreeMap::new();
    for route in routes.iter().filter(|route| route.rules.is_protected()) {
        by_path.insert((&*route.domain, &*route.path), route);
        for service in services(route) {
            let paths = protected.entry((&route.domain, service)).or_default();
            paths.insert(&route.path, route);
        }
    }

    for route in routes {
        let mut guarded =
            services(route).filter_map(|service| protected.get(&(&*route.domain, service)));
        let of_service = guarded.find_map(|paths| opening(route, paths));
        if let Some(message) = of_service.or_else(|| opened_path(route, &by_path)) {
            findings.notice(route.entry.at, &route.entry.path, message);
        }
    }
}

/// Describes how `route` opens a service that has the `protected` routes on the same domain.
fn opening(route: &RouteEntry, protected: &BTreeMap<&str, &RouteEntry>) -> Option<String> {
    let mut prefixes = route.path.rmatch_indices('/');
    let outer = prefixes.find_map(|(end, _)| protected.get(&route.path[..end]));
    let (other, reason) = match outer {
        Some(outer) => (outer, NOT_INHERITED),
        None if route.strip_path && !route.path.is_empty() => {
            let mut others = protected.values().filter(|other| other.path != route.path);
            let other = others.next().filter(|other| other.port == route.port)?;
            (other, "strip_path lets it reach every path of the service")
        }
        None => return None,
    };

    describe_opening(route, other, reason)
}

/// Describes how `route` opens a path below one of the `protected` routes, whatever its service.
fn opened_path(
    route: &RouteEntry,
    protected: &BTreeMap<(&str, &str), &RouteEntry>,
) -> Option<String> {
    let service = services(route).next()?;
    let mut prefixes = route.path.rmatch_indices('/');
    let outer = prefixes.find_map(|(end, _)| {
        protected
            .get(&(&*route.domain, &route.path[..end]))
            .copied()
    })?;

    // The pages of the login server must be open.
    let login = outer.rules.forward_auth.as_ref();
    if login.is_some_and(|login| login.host == service) {
        return None;
    }
    describe_opening(route, outer, NOT_INHERITED)
}

fn describe_opening(route: &RouteEntry, other: &RouteEntry, reason: &str) -> Option<String> {
    let key = missing_check(&route.rules, &other.rules)?;
    Some(format!(
        "{domain}{} is served without the {key} of {domain}{}, because {reason}; repeat it unless \
         this path is meant to be open",
        route.path,
        other.path,
        domain = route.domain,
    ))
}

fn services(route: &RouteEntry) -> impl Iterator<Item = &str> {
    let own = route.service.iter().map(|service| &*service.value);
    own.chain(
        route
            .rules
            .canary
            .iter()
            .map(|canary| canary.service.as_str()),
    )
}

/// Returns a key that restricts access in `outer` more than its counterpart in `inner`.
fn missing_check(inner: &RouteRules, outer: &RouteRules) -> Option<&'static str> {
    let is_within = |parts: &[Block], whole: &[Block]| {
        (parts.iter()).all(|part| whole.iter().any(|block| block.covers(part)))
    };
    let allows_more = inner.allow.is_empty() || !is_within(&inner.allow, &outer.allow);

    let checks = [
        ("allow", !outer.allow.is_empty() && allows_more),
        ("deny", !is_within(&outer.deny, &inner.deny)),
        (
            "basic_auth",
            outer.basic_auth.is_some() && !inner.has_login(),
        ),
        (
            "forward_auth",
            outer.forward_auth.is_some() && !inner.has_login(),
        ),
    ];
    checks
        .into_iter()
        .find_map(|(key, is_missing)| is_missing.then_some(key))
}
