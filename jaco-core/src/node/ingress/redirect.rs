//! Builds the response of a route that only redirects.
//!
//! Invariant (`tests/route_rules_props.rs`): no request changes the host that it is redirected to.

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
