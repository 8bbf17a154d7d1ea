//! Validation of what route rules refer to: other services, domains and certificates.

use std::collections::BTreeMap;

use crate::bounds::MAX_ROUTES;
use crate::compose::ComposeService;
use crate::findings::Findings;
use crate::route_entry::RouteEntry;
use crate::route_rules::{RouteRules, covers};
use crate::spec::NetworkMode;
use crate::values::cidr::covers_all;
use crate::values::id::ANY_DOMAIN;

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

/// Rejects a route whose `strip_path` leads to the protected paths of another without their rules.
pub(super) fn check_stripped_paths(routes: &[RouteEntry], findings: &Findings) {
    if findings.is_for_bundle.get() {
        return;
    }

    let mut protected: BTreeMap<(&str, &str, u16), Vec<&RouteEntry>> = BTreeMap::new();
    for route in routes.iter().filter(|route| route.rules.is_protected()) {
        for service in services(route) {
            let key = (&*route.domain, service, route.port);
            protected.entry(key).or_default().push(route);
        }
    }

    for route in routes {
        if !route.strip_path || route.path.is_empty() || route.is_public == Some(true) {
            continue;
        }
        let bypassed = services(route)
            .filter_map(|service| protected.get(&(&*route.domain, service, route.port)))
            .flatten()
            .find_map(|other| Some((other, missing_check(&route.rules, &other.rules)?)));

        if let Some((other, key)) = bypassed {
            let message = format!(
                "strip_path lets {domain}{} reach every path of its service without the {key} of \
                 {domain}{}; repeat that rule here, or add `public: true`",
                route.path,
                other.path,
                domain = route.domain,
            );
            findings.invalid(route.entry.at, &route.entry.path, message);
        }
    }
}

/// Rejects a route that serves, on another domain, a path that is protected for the same service.
pub(super) fn check_other_domains(routes: &[RouteEntry], findings: &Findings) {
    if findings.is_for_bundle.get() {
        return;
    }

    let mut domains: BTreeMap<&str, Vec<&RouteEntry>> = BTreeMap::new();
    for route in routes {
        domains.entry(&route.domain).or_default().push(route);
    }

    // A domain that is protected as a whole, such as that of an admin site, is a site of its own.
    let protected_paths = routes.iter().filter(|route| {
        let mut siblings = domains[&*route.domain].iter();
        route.rules.is_protected()
            && !route.strip_path
            && !siblings.any(|root| root.path.is_empty() && root.rules.is_protected())
    });

    for protected in protected_paths {
        let bypass = domains.values().find_map(|routes| {
            let route = routes
                .iter()
                .filter(|route| covers(&route.path, &protected.path))
                .max_by_key(|route| route.path.len())?;
            let is_open = route.port == protected.port
                && services(route).any(|name| services(protected).any(|other| other == name))
                && route.is_public != Some(true)
                && !route.rules.is_protected();
            is_open.then_some(route)
        });

        if let Some(route) = bypass {
            let message = format!(
                "this route serves {path} without the rules of {}{path}; repeat that route for \
                 {}, or add `public: true` here",
                protected.domain,
                route.domain,
                path = protected.path,
            );
            findings.invalid(route.entry.at, &route.entry.path, message);
        }
    }
}

/// Rejects rules on a path that looks like a pattern, since they would protect no real request.
pub(super) fn check_protected_patterns(routes: &[RouteEntry], findings: &Findings) {
    if findings.is_for_bundle.get() {
        return;
    }

    for route in routes.iter().filter(|route| route.rules.is_protected()) {
        let is_below_protection = routes.iter().any(|other| {
            other.domain == route.domain
                && other.path.len() < route.path.len()
                && covers(&other.path, &route.path)
                && other.rules.is_protected()
        });
        let is_pattern =
            route.path.contains(['$', '{', '(', '[', '|']) || route.path.contains("/:");

        if is_pattern && !is_below_protection {
            let message = format!(
                "path {:?} is a literal prefix, without patterns or variables; put the rules on \
                 the plain path above it",
                route.path
            );
            findings.invalid(route.entry.at, &route.entry.path, message);
        }
    }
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
    let allows_more = inner.allow.is_empty() || !covers_all(&outer.allow, &inner.allow);

    let checks = [
        ("allow", !outer.allow.is_empty() && allows_more),
        ("deny", !covers_all(&inner.deny, &outer.deny)),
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
