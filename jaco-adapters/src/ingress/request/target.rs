//! Determines a request's host and its target for the upstream.

use std::borrow::Cow;
use std::fmt::Display;

use hyper::header::{HOST, HeaderValue};
use hyper::http::request::Parts;
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Uri, Version};
use jaco_core::ingress::{self, Route};
use jaco_core::manifest::route_rules::covers;

use super::error::ProxyError;
use super::headers;

const NO_HOST: ProxyError = ProxyError::BadRequest("the request has no Host header\n");
const MULTIPLE_HOSTS: ProxyError =
    ProxyError::BadRequest("the request has more than one Host header\n");
const BAD_TARGET: ProxyError = ProxyError::BadRequest("the request target is not a path\n");
const BAD_HOST: ProxyError = ProxyError::BadRequest("the Host header is not a valid host name\n");
const ABOVE_ROOT: ProxyError = ProxyError::BadRequest("the path escapes the root\n");

/// Returns the request's host without the port. An absolute URI takes precedence over the `Host`
/// header (RFC 9112, 3.2.2).
pub(super) fn host(head: &Parts) -> Result<&str, ProxyError> {
    if head.method == Method::CONNECT {
        return Err(ProxyError::ConnectMethod);
    }
    // A target that is neither a path nor a URL parses as an authority, which is valid only for
    // CONNECT.
    if head.uri.authority().is_some() && head.uri.scheme().is_none() {
        return Err(BAD_TARGET);
    }
    if head.uri.path() == "*" && head.method != Method::OPTIONS {
        return Err(BAD_TARGET);
    }
    let mut named = head.headers.get_all(HOST).iter();
    let header = match (named.next(), named.next()) {
        (Some(only), None) => Some(only.to_str().map_err(|_| BAD_HOST)?),
        (Some(_), Some(_)) => return Err(MULTIPLE_HOSTS),
        (None, _) => None,
    };
    match (head.uri.authority(), header) {
        (_, None) if head.version == Version::HTTP_11 => Err(NO_HOST),
        (Some(authority), _) => without_port(authority.as_str()),
        (None, Some(header)) => without_port(header),
        (None, None) => Err(NO_HOST),
    }
}

/// Returns the port next to the request's host, if there is one.
pub(super) fn port(head: &Parts) -> Option<u16> {
    match head.uri.authority() {
        Some(authority) => authority.port_u16(),
        None => {
            let host = head.headers.get(HOST)?.to_str().ok()?;
            host.rsplit_once(':')?.1.parse().ok()
        }
    }
}

/// Strips the port from `host[:port]`. An IPv6 address keeps its brackets.
fn without_port(authority: &str) -> Result<&str, ProxyError> {
    let (host, port) = match authority.rfind(':') {
        Some(colon) if !authority.ends_with(']') => (&authority[..colon], &authority[colon + 1..]),
        _ => (authority, ""),
    };
    let is_allowed =
        |byte: u8| byte.is_ascii_alphanumeric() || b"-._~%!$&'()*+,;=[]:".contains(&byte);
    let is_name = host.starts_with('[') || !host.contains(':');
    // Ignore a trailing dot, since all names are treated as fully qualified.
    let host = host.strip_suffix('.').unwrap_or(host);
    let valid = !host.is_empty() && is_name && host.bytes().all(is_allowed);
    if valid && port.bytes().all(|byte| byte.is_ascii_digit()) {
        Ok(host)
    } else {
        Err(BAD_HOST)
    }
}

/// Returns the path used for route matching, with dot segments resolved.
pub(super) fn matched_path(uri: &Uri) -> Result<Cow<'_, str>, ProxyError> {
    ingress::matched_path(uri.path()).ok_or(ABOVE_ROOT)
}

/// Returns the target for the upstream, without the route's prefix if the route strips it. `path`
/// is the [`matched_path`] of `uri`.
pub(super) fn for_upstream(
    uri: &Uri,
    path: Cow<'_, str>,
    route: &Route,
) -> Result<Uri, ProxyError> {
    let strip = if route.strip_path {
        route.path.len()
    } else {
        0
    };
    if strip > 0
        && let Cow::Owned(path) = path
        && !stays_below(uri.path(), &route.path)
    {
        // Stripping the prefix from the raw path would change its meaning, so resolve it first.
        let resolved = with_path(uri, &path).ok_or(ABOVE_ROOT)?;
        return Ok(without_prefix(&resolved, strip));
    }
    Ok(without_prefix(uri, strip))
}

/// Returns true if `path` starts with `prefix` and the remainder does not escape it.
fn stays_below(path: &str, prefix: &str) -> bool {
    let rest = path.strip_prefix(prefix).filter(|_| covers(prefix, path));
    rest.is_some_and(|rest| ingress::matched_path(rest).is_some())
}

/// Replaces the path of a target, keeping its query.
fn with_path(uri: &Uri, path: &str) -> Option<Uri> {
    let query = uri
        .query()
        .map(|query| format!("?{query}"))
        .unwrap_or_default();
    format!("{path}{query}").parse().ok()
}

/// Returns the target in origin form, without the first `strip` bytes of the path. The rest,
/// including the query, is unchanged.
pub(super) fn without_prefix(uri: &Uri, strip: usize) -> Uri {
    if strip == 0 && uri.authority().is_none() {
        return uri.clone();
    }
    let full = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let rest = full.get(strip..).unwrap_or_default();
    let target = if rest.starts_with('/') {
        rest.parse()
    } else {
        format!("/{rest}").parse()
    };
    // A suffix of a valid target is always valid, and falling back to the full target is harmless.
    target.unwrap_or_else(|_| uri.clone())
}

/// Returns the HTTPS URL for the same host and target.
pub(super) fn with_tls(host: &str, port: u16, uri: &Uri) -> HeaderValue {
    let rest = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let port: &dyn Display = if port == 443 {
        &""
    } else {
        &format!(":{port}")
    };
    headers::value(format_args!("https://{host}{port}{rest}"), 64)
}
