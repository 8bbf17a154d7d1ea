//! Validation of what route rules refer to: other services, domains and certificates.

use std::collections::BTreeMap;

use crate::id::ANY_DOMAIN;
use crate::manifest::bounds::MAX_ROUTES;
use crate::manifest::compose::ComposeService;
use crate::manifest::findings::Findings;
use crate::manifest::jaco::RouteEntry;
use crate::manifest::spec::NetworkMode;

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
