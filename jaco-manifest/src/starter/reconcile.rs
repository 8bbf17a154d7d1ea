//! Withholds the routes that would let a client get around the protection of another route.

use std::collections::BTreeSet;

use super::route::{StarterRoute, Withheld};

/// Withholds routes that would bypass a protected one, and keeps one for each domain and path.
pub(super) fn reconcile(mut routes: Vec<StarterRoute<'_>>) -> Vec<StarterRoute<'_>> {
    let declared = routes.clone();
    let guarded = Vec::from_iter(declared.iter().filter(|route| route.keys.is_guarded()));
    for route in routes.iter_mut().filter(|route| route.withheld.is_none()) {
        let reason = guarded
            .iter()
            .find_map(|other| gap(route, other))
            .or_else(|| {
                let service = declared.iter().find(|other| diverts(other, route))?.service;
                Some(format!(
                    "a rule with a higher priority sends requests to `{service}`"
                ))
            });
        route.withheld = reason.map(Withheld::Unsupported);

        let twin = declared.iter().find(|other| {
            other.withheld.is_none()
                && other.service != route.service
                && is_same_place(route, other)
        });
        let name = twin.map(|other| format!("the same route to `{}`", other.service));
        route.keys.dropped.extend(name);
    }
    withhold_bypasses(&mut routes);
    routes.sort_by_key(|route| route.withheld.is_some());
    // The same host usually has a router for HTTP and one for HTTPS.
    let mut places = BTreeSet::new();
    routes.retain(|route| {
        let service = route.withheld.as_ref().map(|_| route.service);
        places.insert((route.domain.clone(), route.path.clone(), service))
    });
    note_priorities(&mut routes);
    routes
}

/// Returns true if `route` would get requests that the proxy may pass to the service of `other`.
/// That service may be a login proxy in front of this one.
fn diverts(other: &StarterRoute<'_>, route: &StarterRoute<'_>) -> bool {
    if other.is_isolated || other.service == route.service || route.keys.has("redirect") {
        return false;
    }

    // Only the routers of Traefik have a priority.
    let outranks = route.priority != 0 && other.priority > route.priority;
    let is_inside = route.path.starts_with(&other.path);

    if matches!(other.withheld, Some(Withheld::Unsupported(_))) {
        let may_win = match other.domain {
            Some(_) => share_hosts(route, other) && (outranks || other.priority == route.priority),
            None => outranks,
        };
        return may_win && (is_inside || other.path.starts_with(&route.path));
    }

    // The ingress also prefers an exact domain to a wildcard.
    let is_wider = route.domain != other.domain
        && route
            .domain
            .as_ref()
            .is_some_and(|domain| domain.starts_with('*'));
    outranks && share_hosts(route, other) && other.withheld.is_none() && is_inside && !is_wider
}

/// Adds a comment to each route whose requests Traefik passes to a router with a shorter path.
fn note_priorities(routes: &mut [StarterRoute<'_>]) {
    for index in 0..routes.len() {
        let route = &routes[index];
        let outranks = |other: &StarterRoute<'_>| {
            other.priority > route.priority
                && other.withheld.is_none()
                && !is_same_place(route, other)
                && route.path.starts_with(&other.path)
                && share_hosts(route, other)
                && !route.domain.as_ref().is_some_and(|it| it.starts_with('*'))
        };
        if routes.iter().any(outranks) {
            let name = "the higher priority of another router that matches these requests";
            routes[index].keys.dropped.insert(name.to_owned());
        }
    }
}

/// Returns the reason if the ingress would select `route` for requests that the proxy passes to
/// `guarded`, and skip one of its checks.
fn gap(route: &StarterRoute<'_>, guarded: &StarterRoute<'_>) -> Option<String> {
    if !share_hosts(route, guarded) || route.keys.has("redirect") {
        return None;
    }
    let key = route.keys.missing_guard(&guarded.keys)?;
    let path = &guarded.path;
    let is_outranked = guarded.priority > route.priority && route.path.starts_with(path);
    let is_around = route.service == guarded.service && path.starts_with(&route.path);
    if is_outranked || is_same_place(route, guarded) {
        Some(format!("the proxy applies `{key}` to the same requests"))
    } else if guarded.matches_partial_segment && is_around && *path != route.path {
        Some(format!(
            "the proxy also applies `{key}` to paths such as {path}.php, which this route would \
             serve without it"
        ))
    } else {
        None
    }
}

/// Withholds each route that would serve the requests of a protected route that is withheld.
fn withhold_bypasses(routes: &mut [StarterRoute<'_>]) {
    let is_protected = |route: &&StarterRoute<'_>| match route.withheld {
        Some(Withheld::Protected(_)) => true,
        Some(Withheld::Unsupported(_)) => route.keys.is_guarded(),
        None => false,
    };
    let mut pending: Vec<_> = routes.iter().filter(is_protected).cloned().collect();
    while let Some(protected) = pending.pop() {
        for route in routes.iter_mut().filter(|route| route.withheld.is_none()) {
            if bypasses(route, &protected) {
                route.withheld.clone_from(&protected.withheld);
                pending.extend(route.keys.is_guarded().then(|| route.clone()));
            }
        }
    }
}

fn bypasses(route: &StarterRoute<'_>, protected: &StarterRoute<'_>) -> bool {
    let outranks = protected.priority > route.priority;
    let is_inside = route.path.starts_with(&protected.path);
    let is_around = protected.path.starts_with(&route.path);

    // The protected router need not lead to the same service: it may be there to block a path.
    match protected.domain {
        None => route.service == protected.service || outranks && (is_inside || is_around),
        Some(_) => share_hosts(route, protected) && (is_around || outranks && is_inside),
    }
}

fn is_same_place(a: &StarterRoute<'_>, b: &StarterRoute<'_>) -> bool {
    (&a.domain, &a.path) == (&b.domain, &b.path)
}

/// Returns true if some host matches the domains of both routes.
fn share_hosts(a: &StarterRoute<'_>, b: &StarterRoute<'_>) -> bool {
    let covers = |wildcard: &str, domain: &str| {
        let suffix = wildcard.strip_prefix('*');
        suffix.is_some_and(|suffix| domain.ends_with(suffix))
    };
    let domains = a.domain.as_ref().zip(b.domain.as_ref());
    domains.is_some_and(|(a, b)| a == b || covers(a, b) || covers(b, a))
}
