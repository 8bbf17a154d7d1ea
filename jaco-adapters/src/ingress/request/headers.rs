//! Rewrites headers between a client and an upstream: removes hop-by-hop headers and adds
//! `X-Forwarded-*` headers.

use std::fmt::Write;

use bytes::{Bytes, BytesMut};
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, Entry, HOST, HeaderMap, HeaderName, HeaderValue, TE,
    TRAILER, TRANSFER_ENCODING, UPGRADE, VARY,
};
use hyper::{Response, StatusCode};
use jaco_core::ingress::route_rules::{describes_client, is_same_header};
use jaco_core::manifest::route_rules::RouteRules;

use super::error::ProxyError;
use crate::ingress::upstream::request_head::ForwardedHeaders;

pub(super) const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(super) const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub(super) const X_FORWARDED_USER: HeaderName = HeaderName::from_static("x-forwarded-user");
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";

const UNKNOWN_CODING: ProxyError =
    ProxyError::BadRequest("only the chunked transfer coding is supported\n");

/// Hop-by-hop headers. `Trailer` is not included: it belongs to the message, and hyper sends no
/// trailers without it.
const HOP_BY_HOP: [&str; 7] = [
    "keep-alive",
    // CGI would turn this one into `HTTP_PROXY`, which redirects the service's own requests.
    "proxy",
    "proxy-connection",
    "proxy-authenticate",
    "proxy-authorization",
    "te",
    "upgrade",
];

/// Headers with a checksum of the body.
const DIGESTS: [&str; 4] = ["content-digest", "content-md5", "digest", "repr-digest"];

/// Headers that a client cannot remove by listing them in `Connection`.
const END_TO_END: [&str; 3] = ["host", "content-length", "transfer-encoding"];

/// Information about the client that is passed to the upstream.
pub(super) struct Forwarded<'a> {
    /// The address of the peer.
    pub(super) client: &'a HeaderValue,
    /// The address of the client behind trusted load balancers, if they report one.
    pub(super) origin: Option<HeaderValue>,
    /// True if the client is a load balancer whose own `X-Forwarded-*` headers are kept.
    pub(super) is_trusted: bool,
    pub(super) is_tls: bool,
    /// The port of the listener. One in the `Host` header takes precedence.
    pub(super) port: HeaderValue,
    /// The requested host, if it comes from the target instead of the `Host` header.
    pub(super) host: Option<HeaderValue>,
    pub(super) request_id: HeaderValue,
}

/// Returns the protocol that a client asks to switch to. Ignores `h2c`, because such a tunnel would
/// let requests bypass routing.
pub(super) fn requested_upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocol = headers.get(UPGRADE)?;
    let is_upgrade = headers
        .get_all(CONNECTION)
        .iter()
        .any(|line| has_token(line, "upgrade"));
    let is_h2c = tokens(protocol).any(|name| name.eq_ignore_ascii_case("h2c"));
    (is_upgrade && !is_h2c).then(|| protocol.clone())
}

/// Rewrites a client's headers for the upstream. Returns those to add, which `headers` then lacks.
pub(super) fn to_upstream(
    headers: &mut HeaderMap,
    forwarded: Forwarded<'_>,
) -> Result<ForwardedHeaders, ProxyError> {
    let present = HopHeaders::of(headers);
    let coding = present
        .transfer_encoding
        .then(|| headers.get(TRANSFER_ENCODING));
    if (coding.flatten()).is_some_and(|it| !it.as_bytes().eq_ignore_ascii_case(b"chunked")) {
        return Err(UNKNOWN_CODING);
    }
    let trailers =
        present.other && (headers.get_all(TE).iter()).any(|it| has_token(it, "trailers"));
    present.remove_from(headers);
    if trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
        headers.insert(CONNECTION, HeaderValue::from_static("te"));
    }
    if present.transfer_encoding {
        // The connection to the upstream chooses its own framing.
        headers.remove(TRANSFER_ENCODING);
    }
    if let Some(host) = forwarded.host {
        headers.insert(HOST, host);
    }

    let host = headers.get(HOST).cloned();
    let port = host
        .as_ref()
        .and_then(|host| other_port(host, &forwarded.port));
    let proto = if forwarded.is_tls { "https" } else { "http" };
    let mut added = ForwardedHeaders {
        addresses: Some(forwarded.client.clone()),
        real_ip: Some(forwarded.client.clone()),
        proto: Some(HeaderValue::from_static(proto)),
        port: Some(port.unwrap_or(forwarded.port)),
        host,
        request_id: Some(forwarded.request_id),
    };

    drop_trailers_if(headers, describes_client);
    if forwarded.is_trusted {
        // A load balancer replaces the usual spellings, and may pass on a client's other ones.
        let is_unusual = |letter: char| letter != '-' && !letter.is_ascii_alphanumeric();
        remove_if(headers, |name| {
            describes_client(name) && name.contains(is_unusual)
        });

        added.addresses = Some(appended(headers, forwarded.client));
        added.real_ip = forwarded
            .origin
            .or(headers.remove(X_REAL_IP))
            .or(added.real_ip);
        for name in [X_FORWARDED_FOR, X_REQUEST_ID] {
            headers.remove(name);
        }

        // Keep the other values that the load balancer has set.
        added
            .proto
            .take_if(|_| headers.contains_key(X_FORWARDED_PROTO));
        added
            .port
            .take_if(|_| headers.contains_key(X_FORWARDED_PORT));
        added
            .host
            .take_if(|_| headers.contains_key(X_FORWARDED_HOST));
    } else {
        remove_if(headers, describes_client);
    }
    Ok(added)
}

/// Returns the port in a `Host` header if it is not that of the listener, as behind a port forward.
fn other_port(host: &HeaderValue, listener: &HeaderValue) -> Option<HeaderValue> {
    let host = host.as_bytes();
    let separator = host.iter().rposition(|byte| !byte.is_ascii_digit())?;
    let port = &host[separator + 1..];

    if host[separator] != b':' || port.is_empty() || port == listener.as_bytes() {
        return None;
    }
    HeaderValue::from_bytes(port).ok()
}

/// Tells the upstream which prefix was removed from the path, unless a trusted load balancer has.
pub(super) fn set_stripped_prefix(headers: &mut HeaderMap, prefix: &str) {
    if let (false, Ok(prefix)) = (
        prefix.is_empty(),
        HeaderValue::from_bytes(prefix.as_bytes()),
    ) {
        headers.entry(X_FORWARDED_PREFIX).or_insert(prefix);
    }
}

/// Removes the trailers and the other spellings of the names in `request_headers`.
pub(super) fn remove_aliases(headers: &mut HeaderMap, rules: &RouteRules) {
    let changed = &rules.request_headers;
    let is_changed = |name: &str| changed.keys().any(|own| is_same_header(own, name));

    drop_trailers_if(headers, is_changed);
    // The headers that still describe the client come from the ingress or a trusted load balancer.
    remove_if(headers, |name| {
        is_changed(name) && !changed.contains_key(name) && !describes_client(name)
    });
}

/// Drops a request's trailers if `is_guarded` accepts the lower-case name of one.
///
/// HTTP/1.1 servers such as uvicorn add trailers to the headers. They get only those that the
/// request announces, so it is enough to remove the announcement.
pub(super) fn drop_trailers_if(headers: &mut HeaderMap, is_guarded: impl Fn(&str) -> bool) {
    let has_guarded = headers.get_all(TRAILER).iter().any(|line| {
        let names = String::from_utf8_lossy(line.as_bytes()).to_ascii_lowercase();
        names.split(',').any(|name| is_guarded(name.trim()))
    });
    if has_guarded {
        headers.remove(TRAILER);
    }
}

/// Removes the headers whose lower-case names `is_unwanted` accepts.
pub(super) fn remove_if(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    let mut unwanted = headers
        .keys()
        .filter(|name| is_unwanted(name.as_str()))
        .peekable();
    if unwanted.peek().is_none() {
        return;
    }

    let unwanted: Vec<HeaderName> = unwanted.cloned().collect();
    for name in unwanted {
        headers.remove(name);
    }
}

/// Removes the checksums of a body that has changed.
pub(super) fn remove_digests(headers: &mut HeaderMap) {
    remove_if(headers, |name| DIGESTS.contains(&name));
}

/// Adds the name of a request header to `Vary`.
pub(super) fn vary(headers: &mut HeaderMap, name: &'static str) {
    if !lists(headers, VARY, name) {
        headers.append(VARY, HeaderValue::from_static(name));
    }
}

/// Returns true if a line of the header `name` has `token` among its items.
pub(super) fn lists(headers: &HeaderMap, name: HeaderName, token: &str) -> bool {
    let mut lines = headers.get_all(name).iter();
    lines.any(|line| has_token(line, token))
}

/// Returns true if a request has a header in which a proxy reports the address of its client.
pub(super) fn names_client(headers: &HeaderMap) -> bool {
    [X_FORWARDED_FOR, X_REAL_IP, hyper::header::FORWARDED]
        .iter()
        .any(|name| headers.contains_key(name))
}

/// Returns true if `X-Forwarded-Proto` shows that the original client used TLS.
pub(super) fn is_forwarded_https(headers: &HeaderMap) -> bool {
    let schemes = headers.get(X_FORWARDED_PROTO);
    let schemes = schemes.and_then(|schemes| schemes.to_str().ok());
    // With several load balancers, the first value describes the original client.
    let first = schemes
        .unwrap_or_default()
        .split(',')
        .next()
        .unwrap_or_default();
    // Traefik reports a WebSocket over TLS as `wss`.
    ["https", "wss"]
        .iter()
        .any(|scheme| first.trim().eq_ignore_ascii_case(scheme))
}

/// Returns the request ID that a trusted load balancer assigned.
pub(super) fn forwarded_id(headers: &HeaderMap) -> Option<HeaderValue> {
    headers.get(X_REQUEST_ID).cloned()
}

/// Returns a trusted load balancer's `X-Forwarded-For` list, with its own address appended.
fn appended(headers: &HeaderMap, client: &HeaderValue) -> HeaderValue {
    let before = headers.get_all(X_FORWARDED_FOR).iter();
    let mut all: Vec<&[u8]> = before.map(|line| line.as_bytes()).collect();
    all.push(client.as_bytes());
    HeaderValue::from_bytes(&all.join(&b", "[..])).unwrap_or_else(|_| client.clone())
}

/// Converts the headers of an HTTP/2 request to their HTTP/1.1 equivalents.
pub(super) fn from_http2(headers: &mut HeaderMap) {
    // In HTTP/2 each cookie may have its own line (RFC 9113, 8.2.3).
    if headers.get_all(COOKIE).iter().nth(1).is_some() {
        let lines: Vec<&[u8]> = headers
            .get_all(COOKIE)
            .iter()
            .map(|c| c.as_bytes())
            .collect();
        if let Ok(joined) = HeaderValue::from_bytes(&lines.join(&b"; "[..])) {
            headers.insert(COOKIE, joined);
        }
    }
}

/// Rewrites an upstream's headers for the client.
pub(super) fn to_client(headers: &mut HeaderMap) {
    let present = HopHeaders::of(headers);
    present.remove_from(headers);
    if present.transfer_encoding && headers.remove(TRANSFER_ENCODING).is_some() {
        // The transfer coding overrides the length (RFC 9112, 6.3), so the client must not see it.
        headers.remove(CONTENT_LENGTH);
    }
}

/// Sets the headers that request or confirm a switch to `protocol`.
pub(super) fn set_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, protocol);
}

/// Marks a response as the last on its connection. A protocol switch is already the last.
pub(super) fn end_connection<B>(response: &mut Response<B>) {
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(CONNECTION, close);
    }
}

/// The headers of a message that concern only its connection. One pass over the names is cheaper
/// than a lookup for each.
#[derive(Clone, Copy, Default)]
struct HopHeaders {
    connection: bool,
    transfer_encoding: bool,
    /// True if the message has one of [`HOP_BY_HOP`].
    other: bool,
}

impl HopHeaders {
    fn of(headers: &HeaderMap) -> Self {
        let mut present = Self::default();
        for name in headers.keys() {
            match name.as_str() {
                "connection" => present.connection = true,
                "transfer-encoding" => present.transfer_encoding = true,
                name => present.other |= HOP_BY_HOP.contains(&name),
            }
        }
        present
    }

    /// Removes the hop-by-hop headers, including those that `Connection` names.
    fn remove_from(self, headers: &mut HeaderMap) {
        if self.connection
            && let Entry::Occupied(entry) = headers.entry(CONNECTION)
        {
            let (_, lines) = entry.remove_entry_mult();
            // `keep-alive` is by far the most common line, and names a header that is removed
            // below.
            let lines: Vec<HeaderValue> = lines.filter(|line| line != "keep-alive").collect();
            for name in lines.iter().flat_map(tokens) {
                if !END_TO_END
                    .iter()
                    .any(|kept| kept.eq_ignore_ascii_case(name))
                {
                    headers.remove(name);
                }
            }
        }
        if self.other {
            for name in HOP_BY_HOP {
                headers.remove(name);
            }
        }
    }
}

fn has_token(line: &HeaderValue, token: &str) -> bool {
    tokens(line).any(|name| name.eq_ignore_ascii_case(token))
}

fn tokens(line: &HeaderValue) -> impl Iterator<Item = &str> {
    line.to_str()
        .unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty())
}

/// Formats a request ID of 32 hexadecimal digits.
pub(super) fn request_id(high: u64, low: u64) -> HeaderValue {
    // Every request needs an ID, and `format_args!` is slow.
    let mut digits = [0; 32];
    let bytes = high.to_be_bytes().into_iter().chain(low.to_be_bytes());
    for (pair, byte) in digits.as_chunks_mut::<2>().0.iter_mut().zip(bytes) {
        pair[0] = HEX_DIGITS[usize::from(byte >> 4)];
        pair[1] = HEX_DIGITS[usize::from(byte & 0xf)];
    }
    HeaderValue::from_bytes(&digits).unwrap_or(HeaderValue::from_static("unknown"))
}

/// Formats a header value. `length` is the expected maximum number of characters.
pub(super) fn value(text: std::fmt::Arguments<'_>, length: usize) -> HeaderValue {
    let mut buffer = BytesMut::with_capacity(length);
    let _ = buffer.write_fmt(text);
    let bytes: Bytes = buffer.freeze();
    HeaderValue::from_maybe_shared(bytes).unwrap_or_else(|_| HeaderValue::from_static("unknown"))
}
