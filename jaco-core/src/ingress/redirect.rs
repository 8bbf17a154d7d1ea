//! Builds the response of a route that only redirects, and corrects the redirects of a service.
//!
//! Invariant (`tests/node/ingress/route_rules_props.rs`): no request changes the host that it is
//! redirected to.

use super::Route;
use crate::manifest::route_rules::Redirect;
use crate::manifest::route_rules::covers;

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

/// The URL at which a client reaches a service whose route strips a prefix.
#[derive(Clone, Debug)]
pub struct PrefixedSite {
    origin: String,
    prefix: String,
    service_port: Option<u16>,
}

impl PrefixedSite {
    /// Describes a request to `route` at an origin such as `https://example.com`.
    pub fn new(origin: String, route: &Route) -> Self {
        Self {
            origin,
            prefix: route.path.clone(),
            service_port: route
                .upstreams
                .first()
                .map(|upstream| upstream.address.port()),
        }
    }

    /// Returns the `Location` of the service as the client needs it, or `None` if it is relative or
    /// leads to another site.
    pub fn location(&self, location: &str) -> Option<String> {
        let mut schemes = ["https://", "http://", "//"].into_iter();
        let (origin, target) = match schemes.find_map(|scheme| location.strip_prefix(scheme)) {
            Some(rest) => {
                let target = &rest[rest.find(['/', '?', '#']).unwrap_or(rest.len())..];
                let origin = &location[..location.len() - target.len()];
                (self.origin_for(origin)?, target)
            }
            None => location.starts_with('/').then_some(("", location))?,
        };

        let prefix = &self.prefix;
        Some(match target.split(['?', '#']).next()? {
            "" => format!("{origin}{prefix}/{target}"),
            // A service that reads `X-Forwarded-Prefix` has already added it.
            path if covers(prefix, path) => format!("{origin}{target}"),
            _ => format!("{origin}{prefix}{target}"),
        })
    }

    /// Returns the origin for the client if `redirected` means this site. Servers such as nginx
    /// write the scheme and the port at which they listen themselves.
    fn origin_for<'a>(&'a self, redirected: &'a str) -> Option<&'a str> {
        let (host, port) = host_and_port(redirected)?;
        let (own_host, own_port) = host_and_port(&self.origin)?;
        let leads_to_ingress = [own_port, 80, 443].contains(&port);
        let is_same_site = host.eq_ignore_ascii_case(own_host)
            && (leads_to_ingress || Some(port) == self.service_port);

        let drops_tls = self.origin.starts_with("https:") && redirected.starts_with("http:");
        let origin = if leads_to_ingress && !drops_tls {
            redirected
        } else {
            &self.origin
        };
        is_same_site.then_some(origin)
    }
}

/// Splits an origin. Either default port counts as 443.
fn host_and_port(origin: &str) -> Option<(&str, u16)> {
    let (_, authority) = origin.split_once("//")?;
    let (host, port) = authority.split_once(':').unwrap_or((authority, "443"));

    Some((host, port.parse().ok()?))
}

/// Returns true if a request for exactly the stripped prefix is redirected to add a slash. Only a
/// page has relative links, and WebSocket and WebDAV clients do not follow redirects.
pub fn needs_slash(method: &str, is_upgrade: bool) -> bool {
    matches!(method, "GET" | "HEAD") && !is_upgrade
}
