//! Builds the response of a route that only redirects, and corrects the redirects of a service.
//!
//! Invariant (`tests/route_rules_props.rs`): no request changes the host that it is redirected to.

use super::covers;
use crate::manifest::route_rules::Redirect;

/// The parts of a request that a redirect can keep.
#[derive(Clone, Copy, Debug)]
pub struct RedirectedRequest<'a> {
    /// The scheme and host, such as `https://example.com`.
    pub origin: &'a str,
    /// The path, which starts with the route's `prefix`.
    pub path: &'a str,
    pub prefix: &'a str,
    pub query: Option<&'a str>,
}

/// Returns the absolute URL to redirect a request to.
pub fn location(redirect: &Redirect, request: RedirectedRequest<'_>) -> String {
    let origin = match redirect.origin.as_str() {
        "" => request.origin,
        origin => origin,
    };
    let (base, rest) = match redirect.path.strip_suffix("/*") {
        Some(base) => (base, request.path.strip_prefix(request.prefix)),
        None if redirect.path.is_empty() => ("", Some(request.path)),
        None => return format!("{origin}{}", redirect.path),
    };
    // Anything but a slash after the origin would become part of the host.
    let rest = rest.filter(|rest| rest.starts_with('/'));
    let rest = rest.unwrap_or(if base.is_empty() { "/" } else { "" });
    match request.query {
        Some(query) => format!("{origin}{base}{rest}?{query}"),
        None => format!("{origin}{base}{rest}"),
    }
}

/// Returns the status of a redirect. Methods other than GET and HEAD get one that preserves them.
pub fn status(redirect: &Redirect, method: &str) -> u16 {
    match (redirect.permanent, matches!(method, "GET" | "HEAD")) {
        (true, true) => 301,
        (true, false) => 308,
        (false, true) => 302,
        (false, false) => 307,
    }
}

/// Returns the `Location` of a service with the `prefix` that the route stripped, or `None` if it
/// stays as it is. `authority` is the host of the request, with its port if it has one.
pub fn with_prefix(location: &str, authority: &str, prefix: &str) -> Option<String> {
    let schemes = ["https://", "http://", "//"];
    let (origin, target) = match schemes
        .iter()
        .find_map(|scheme| location.strip_prefix(scheme))
    {
        Some(rest) => {
            let (site, target) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
            let origin = &location[..location.len() - target.len()];
            is_same_site(site, authority).then_some((origin, target))?
        }
        None => location.starts_with('/').then_some(("", location))?,
    };

    match target.split(['?', '#']).next()? {
        "" => Some(format!("{origin}{prefix}/{target}")),
        // A service that reads `X-Forwarded-Prefix` has already added it.
        path if covers(prefix, path) => None,
        _ => Some(format!("{origin}{prefix}{target}")),
    }
}

/// Returns true if the authority in a redirect leads back to the ingress that got the request.
fn is_same_site(redirected: &str, requested: &str) -> bool {
    let (host, port) = redirected.split_once(':').unwrap_or((redirected, "443"));
    let (own_host, own_port) = requested.split_once(':').unwrap_or((requested, "443"));

    host.eq_ignore_ascii_case(own_host) && [own_port, "80", "443"].contains(&port)
}

/// Returns true if a request for exactly the stripped prefix is redirected to add a slash. Only a
/// page has relative links, and WebSocket and WebDAV clients do not follow redirects.
pub fn needs_slash(method: &str, is_upgrade: bool) -> bool {
    matches!(method, "GET" | "HEAD") && !is_upgrade
}
