//! Keeps the access rules of a version for as long as it runs.
//!
//! An update may remove a rule because the new version has a login of its own. The outgoing version
//! lacks that login, and serves until it is replaced.

use std::borrow::Cow;

use super::upstreams::origin;
use crate::cluster::deployment::Deployment;
use crate::id::ServiceName;
use crate::manifest::route_rules::prefix_matches;
use crate::manifest::spec::RouteSpec;

/// Returns the routes of a deployment, with the protection that its outgoing replicas had.
pub(super) fn served_routes(deployment: &Deployment) -> Cow<'_, [RouteSpec]> {
    let current = &deployment.spec().routes[..];
    let mut routes = Cow::Borrowed(current);

    for (index, route) in current.iter().enumerate() {
        let Some(old) = outgoing_routes(deployment, &route.service) else {
            continue;
        };
        let Some(domain) = former_domain(old, route) else {
            continue;
        };
        let before = serving(old, domain, &route.path);

        for old in old.iter().filter(|old| {
            old.domain.as_str() == domain
                && old.service == route.service
                && old.rules.is_protected()
        }) {
            let is_absorbed = serving(current, route.domain.as_str(), &old.path) == Some(route);

            // A longer path would change what `strip_path` removes.
            if before == Some(old) || is_absorbed && route.strip_path {
                routes.to_mut()[index].rules.keep_protection_of(&old.rules);
            } else if is_absorbed {
                let mut kept = route.clone();
                kept.path.clone_from(&old.path);
                kept.rules.keep_protection_of(&old.rules);
                routes.to_mut().push(kept);
            }
        }
    }
    routes
}

/// Returns the routes from before the update of a service, while it has a replica from then.
fn outgoing_routes<'a>(deployment: &'a Deployment, name: &ServiceName) -> Option<&'a [RouteSpec]> {
    let from = origin(deployment.rollouts.get(name)?)?;
    let service = deployment.spec().services.get(name)?;
    let routes = &deployment.revisions.get(&from)?.spec.routes[..];

    deployment
        .replicas_of(name)
        .any(|replica| replica.spec_hash != service.spec_hash)
        .then_some(routes)
}

/// Returns the domain on which the service of `route` used to be: its own, or else the most open.
fn former_domain<'a>(old: &'a [RouteSpec], route: &RouteSpec) -> Option<&'a str> {
    old.iter()
        .filter(|old| old.service == route.service)
        .min_by_key(|old| (old.domain != route.domain, old.rules.is_protected()))
        .map(|old| old.domain.as_str())
}

/// Returns the route that serves a path.
fn serving<'a>(routes: &'a [RouteSpec], domain: &str, path: &str) -> Option<&'a RouteSpec> {
    routes
        .iter()
        .filter(|route| route.domain.as_str() == domain && prefix_matches(&route.path, path))
        .max_by_key(|route| route.path.len())
}
