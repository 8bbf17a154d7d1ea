//! Chooses the coding of a response, and adjusts its headers.

use hyper::Response;
use hyper::body::Body as _;
use hyper::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE,
    COOKIE, ETAG, HeaderMap, HeaderName, HeaderValue, VARY,
};
use hyper::http::request::Parts;
use jaco_core::node::ingress::compression::{self, Coding, ResponseTraits};

use super::encoder::BodyEncoder;
use super::headers::has_token;
use super::response_body::ResponseBody;
use crate::ingress::context::WorkerContext;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Returns the coding that a client prefers.
pub(super) fn accepted(head: &Parts) -> Option<Coding> {
    let accepted = head.headers.get(ACCEPT_ENCODING)?;
    let site = head.headers.get(SEC_FETCH_SITE).map(HeaderValue::as_bytes);
    let has_cookies = head.headers.contains_key(COOKIE);
    if !compression::is_allowed_for(head.method.as_str(), site, has_cookies) {
        return None;
    }
    compression::negotiate(accepted.to_str().ok()?)
}

/// Compresses a response if that is worthwhile.
pub(super) fn apply(
    context: &WorkerContext,
    coding: Coding,
    response: &mut Response<ResponseBody>,
) {
    let (headers, length) = (response.headers(), response.body().size_hint().exact());
    let content_type = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let is_worthwhile = compression::is_worthwhile(ResponseTraits {
        status: response.status().as_u16(),
        content_type: content_type.unwrap_or_default(),
        length,
        is_final: headers.contains_key(CONTENT_ENCODING)
            || lists(headers, CACHE_CONTROL, "no-transform"),
    });
    if is_worthwhile && let Some(encoder) = BodyEncoder::new(coding, length, &context.encoders) {
        response.body_mut().compress(encoder);
        describe(response.headers_mut(), coding);
    }
}

fn describe(headers: &mut HeaderMap, coding: Coding) {
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static(coding.as_str()));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    if !lists(headers, VARY, "accept-encoding") {
        headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    }
    // A strong validator promises identical bytes (RFC 9110, 8.8.1).
    if let Some(tag) = headers.get_mut(ETAG)
        && !tag.as_bytes().starts_with(b"W/")
        && let Ok(weak) = HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat())
    {
        *tag = weak;
    }
}

fn lists(headers: &HeaderMap, name: HeaderName, token: &str) -> bool {
    let mut lines = headers.get_all(name).iter();
    lines.any(|line| has_token(line, token))
}
