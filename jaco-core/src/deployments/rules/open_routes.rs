//! Nested routes that were deployed before routes inherited access rules, and are still open.
//!
//! Such a route may be a webhook that must stay open, or a mistake. It keeps running as it is, and
//! the next deploy of new files must set `public` to decide.

use std::collections::BTreeSet;

use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::manifest::Bundle;
use crate::manifest::route_heirs::unmarked_heirs;
use crate::manifest::route_rules::RouteRules;
use crate::manifest::spec::{DeploymentSpec, RouteSpec};

/// Rejects a spec that would close such a route without `public` in its files.
pub(super) fn check(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Result<(), Error> {
    let Some((_, route)) = closing(state, bundle, spec).pop() else {
        return Ok(());
    };

    let message = format!(
        "{}{} is served without the access rules of the route above it, which it would now \
         inherit; add `public: true` to its route to keep it as it is, or `public: false` to \
         protect it",
        route.domain, route.path
    );
    Err(Error::invalid("routes", message))
}

/// Gives such routes the rules that they run with. Stored files cannot be edited.
pub fn keep_open_routes(state: &ClusterState, bundle: &Bundle, spec: &mut DeploymentSpec) {
    for (index, running) in closing(state, bundle, spec) {
        let rules = &mut spec.routes[index].rules;
        rules.allow.clone_from(&running.rules.allow);
        rules.deny.clone_from(&running.rules.deny);
        rules.take_login_of(&running.rules);
    }
}

/// Returns the running routes that `spec` would close, each with its index in `spec`.
fn closing<'a>(
    state: &'a ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Vec<(usize, &'a RouteSpec)> {
    let is_nested = |route: &RouteSpec| !route.path.is_empty() && route.rules.is_protected();
    let Some(deployment) = state.deployments.get(&spec.name) else {
        return Vec::new();
    };
    // A preview's routes are rewritten after parsing.
    if spec.name.is_preview() || !spec.routes.iter().any(is_nested) {
        return Vec::new();
    }

    let key = |route: &RouteSpec| (route.domain.to_string(), route.path.clone());
    let heirs = unmarked_heirs(&deployment.revision().bundle);
    let unmarked: BTreeSet<_> = unmarked_heirs(bundle).into_keys().collect();

    let open = deployment.spec().routes.iter().filter(|running| {
        let key = key(running);
        let inherited = heirs.get(&key).filter(|_| unmarked.contains(&key));
        inherited.is_some_and(|rules| !has_same_checks(rules, &running.rules))
    });
    open.filter_map(|running| {
        let index = spec
            .routes
            .iter()
            .position(|new| key(new) == key(running))?;
        let is_closed = !has_same_checks(&spec.routes[index].rules, &running.rules);
        is_closed.then_some((index, running))
    })
    .collect()
}

/// Compares only the presence of a login, since a stored one also names its secret's version.
fn has_same_checks(one: &RouteRules, other: &RouteRules) -> bool {
    (&one.allow, &one.deny, one.has_login()) == (&other.allow, &other.deny, other.has_login())
}
