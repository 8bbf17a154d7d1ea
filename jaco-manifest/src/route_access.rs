//! Extends the access rules of a route to the routes below its path.
//!
//! If `/` has `basic_auth`, a route for `/upload` that only sets a timeout has it too. A route's
//! own `allow` or login replaces the inherited one, and the lists of `deny` add up. A route with
//! `public: true` inherits nothing, and passes on only its own rules.

use std::collections::BTreeMap;

use super::route_entry::RouteEntry;
use super::route_rules::RouteRules;
use crate::values::cidr;

/// Gives each route the access rules of the routes above it.
pub(super) fn inherit(routes: &mut [RouteEntry]) {
    let by_path: BTreeMap<(&str, &str), &RouteEntry> = routes
        .iter()
        .map(|route| ((&*route.domain, &*route.path), route))
        .collect();
    let inherited: Vec<RouteRules> = routes
        .iter()
        .map(|route| inherited_rules(route, &by_path))
        .collect();

    for (route, rules) in routes.iter_mut().zip(inherited) {
        route.inherits = rules != route.rules;
        route.rules = rules;
    }
}

fn inherited_rules(route: &RouteEntry, routes: &BTreeMap<(&str, &str), &RouteEntry>) -> RouteRules {
    let mut rules = route.rules.clone();
    // A redirect reaches no service.
    if route.is_public == Some(true) || route.service.is_none() {
        return rules;
    }

    let prefixes = route.path.rmatch_indices('/');
    for parent in prefixes.filter_map(|(end, _)| routes.get(&(&*route.domain, &route.path[..end])))
    {
        if rules.allow.is_empty() {
            rules.allow.clone_from(&parent.rules.allow);
        }
        if !parent.rules.deny.is_empty() {
            rules.deny =
                cidr::without_covered(rules.deny.iter().chain(&parent.rules.deny).copied());
        }
        if !rules.has_login() && !is_login_server(route, parent) {
            rules.take_login_of(&parent.rules);
        }
        if parent.is_public == Some(true) {
            break;
        }
    }
    rules
}

/// Returns true if `route` serves the pages of the login server of `parent`, which must be open.
/// An application that is its own login server does not count.
fn is_login_server(route: &RouteEntry, parent: &RouteEntry) -> bool {
    let (Some(own), Some(protected), Some(auth)) =
        (&route.service, &parent.service, &parent.rules.forward_auth)
    else {
        return false;
    };

    let is_asked = match auth.port {
        Some(_) => auth.host == own.value,
        None => {
            let rest = auth.path.strip_prefix(&route.path);
            auth.host == route.domain
                && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']))
        }
    };
    is_asked && own.value != protected.value
}
