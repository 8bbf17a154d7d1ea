//! Finds the server of a `forward_auth` that names a domain.
//!
//! That server sees every cookie and decides who enters. So a route records the deployment that has
//! the domain when the route is applied, and does not follow the domain to another one.

use std::collections::{BTreeMap, BTreeSet};

use super::covers;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Domain};
use crate::manifest::spec::{DeploymentSpec, RouteSpec};

/// Records the owner of each login server in `spec`. While no deployment has a domain, its former
/// owner is kept, or else only `spec` itself may become the owner. Returns a notice for each server
/// that is missing, unusable or has a new owner.
pub fn pin(state: &ClusterState, spec: &mut DeploymentSpec) -> BTreeSet<String> {
    if (spec.routes.iter()).all(|route| route.rules.auth_domain().is_none()) {
        return BTreeSet::new();
    }

    let current = state.deployments.get(&spec.name).into_iter();
    let former = current.flat_map(|deployment| &deployment.spec().routes);
    let former: BTreeMap<&str, &DeploymentName> = former
        .filter_map(|route| {
            route
                .rules
                .auth_domain()
                .zip(route.rules.auth_owner.as_ref())
        })
        .collect();
    let others = live_specs(state).filter(|other| other.name != spec.name);
    let mut owners: BTreeMap<Domain, DeploymentName> = BTreeMap::new();
    let mut notices = BTreeSet::new();
    for owner in others.chain([&*spec]) {
        let domains = owner.routes.iter().map(|route| route.domain.clone());
        owners.extend(domains.map(|domain| (domain, owner.name.clone())));
        notices.extend(
            spec.routes
                .iter()
                .filter_map(|route| unusable(owner, route)),
        );
    }

    for rules in spec.routes.iter_mut().map(|route| &mut route.rules) {
        let Some(domain) = rules.auth_domain() else {
            continue;
        };
        let (now, before) = (owners.get(domain), former.get(domain).copied());
        notices.extend(match (now, before) {
            (None, _) => Some(unrouted(domain)),
            (Some(now), Some(before)) if now != before && *before != spec.name => Some(format!(
                "deployment {now} replaces {before} as the login server at {domain}"
            )),
            _ => None,
        });

        // An older leader would reject the field.
        if state.supports_format_2() {
            rules.auth_owner = Some(now.or(before).unwrap_or(&spec.name).clone());
        }
    }
    notices
}

fn unrouted(domain: &str) -> String {
    format!(
        "no deployment routes {domain}, which forward_auth names, so requests get 503; apply the \
         login server, and then this deployment again"
    )
}

/// Returns a sentence if `owner` has the domain of the `forward_auth` of `route`, but does not
/// pass requests for its URL to a service.
fn unusable(owner: &DeploymentSpec, route: &RouteSpec) -> Option<String> {
    let domain = route.rules.auth_domain()?;
    let path = route.rules.forward_auth.as_ref()?.path.split('?').next()?;
    let routes = owner.routes.iter();
    let mut routes = routes
        .filter(|server| server.domain.as_str() == domain)
        .peekable();
    routes.peek()?;

    let matching = routes.filter(|server| covers(&server.path, path));
    let reason = match matching.max_by_key(|server| server.path.len()) {
        None => "matches no route",
        Some(server) if server.rules.redirect.is_some() => "only redirects",
        Some(server) if server.rules.is_protected() => "is itself protected",
        Some(_) => return None,
    };

    Some(format!(
        "{domain}{path}, which forward_auth names, {reason}, so requests get 503; give that path \
         a route to the login server, with `public: true` and without protection"
    ))
}

/// Returns the reason why a route cannot reach the login server that it names by a domain.
pub(crate) fn problem(state: &ClusterState, route: &RouteSpec) -> Option<String> {
    let domain = route.rules.auth_domain()?;
    let has_domain =
        |spec: &&DeploymentSpec| (spec.routes.iter()).any(|other| other.domain.as_str() == domain);

    match (live_specs(state).find(has_domain), &route.rules.auth_owner) {
        (None, _) => Some(unrouted(domain)),
        (Some(now), Some(before)) if now.name != *before => Some(format!(
            "{domain}, which forward_auth names, belongs to deployment {} and not to {before}, so \
             requests get 503 until this deployment is applied again",
            now.name
        )),
        (Some(now), _) => unusable(now, route),
    }
}

fn live_specs(state: &ClusterState) -> impl Iterator<Item = &DeploymentSpec> {
    let live = state
        .deployments
        .values()
        .filter(|deployment| !deployment.deleting);
    live.map(|deployment| deployment.spec().as_ref())
}
