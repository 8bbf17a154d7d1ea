//! Finds the server of a `forward_auth` that names a domain.
//!
//! That server sees every cookie and decides who enters. So a route records the deployment that has
//! the domain when the route is applied, and does not follow the domain to another one.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Domain};
use crate::manifest::route_rules::covers;
use crate::manifest::spec::{DeploymentSpec, RouteSpec};
use crate::notice::Notice;

/// Records the owner of each login server in `spec`. While no deployment has a domain, its former
/// owner is kept, or else only `spec` itself may become the owner. Returns a notice for each server
/// that is missing or unusable.
pub fn pin(state: &ClusterState, spec: &mut DeploymentSpec) -> BTreeSet<Notice> {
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
        notices.extend(now.is_none().then(|| unrouted(domain)));

        rules.auth_owner = Some(now.or(before).unwrap_or(&spec.name).clone());
    }
    notices
}

/// Returns the login servers of `spec` that another deployment has taken over since `running` was
/// applied, each with its new owner.
pub(crate) fn taken_over<'a>(
    state: &'a ClusterState,
    running: &'a DeploymentSpec,
    spec: &'a DeploymentSpec,
) -> impl Iterator<Item = (&'a str, &'a DeploymentName)> {
    running.routes.iter().filter_map(|route| {
        let domain = route.rules.auth_domain()?;
        let before = route.rules.auth_owner.as_ref()?;
        let now = &owner(state, domain)?.name;
        let is_used = (spec.routes.iter()).any(|new| new.rules.auth_domain() == Some(domain));

        // A deployment that is recorded as its own login server has had none yet.
        let is_taken = now != before && *before != spec.name && *now != spec.name;
        (is_used && is_taken).then_some((domain, now))
    })
}

fn owner<'a>(state: &'a ClusterState, domain: &str) -> Option<&'a DeploymentSpec> {
    live_specs(state).find(|spec| (spec.routes.iter()).any(|route| route.domain.as_str() == domain))
}

fn unrouted(domain: &str) -> Notice {
    Notice::LoginServerUnrouted {
        domain: domain.to_string(),
    }
}

/// Returns a notice if `owner` has the domain of the `forward_auth` of `route`, but does not
/// pass requests for its URL to a service.
fn unusable(owner: &DeploymentSpec, route: &RouteSpec) -> Option<Notice> {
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

    Some(Notice::LoginServerUnusable {
        domain: domain.to_string(),
        path: path.to_string(),
        reason,
    })
}

/// Returns the reason why a route cannot reach the login server that it names by a domain.
pub(crate) fn problem(state: &ClusterState, route: &RouteSpec) -> Option<String> {
    let domain = route.rules.auth_domain()?;

    match (owner(state, domain), &route.rules.auth_owner) {
        (None, _) => Some(unrouted(domain).to_string()),
        (Some(now), Some(before)) if now.name != *before => Some(format!(
            "{domain}, which forward_auth names, belongs to deployment {} and not to {before}, so \
             requests get 503 until this deployment is applied again",
            now.name
        )),
        (Some(now), _) => unusable(now, route).map(|notice| notice.to_string()),
    }
}

fn live_specs(state: &ClusterState) -> impl Iterator<Item = &DeploymentSpec> {
    let live = state
        .deployments
        .values()
        .filter(|deployment| !deployment.deleting);
    live.map(|deployment| deployment.spec().as_ref())
}
