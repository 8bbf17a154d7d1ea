//! Chooses the coding of a response, and adjusts its headers.

use hyper::body::Body as _;
use hyper::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH,
    CONTENT_RANGE, CONTENT_TYPE, COOKIE, HeaderMap, HeaderName, HeaderValue, IF_RANGE, RANGE,
};
use hyper::http::request::Parts;
use hyper::{Response, StatusCode};
use jaco_core::ingress::compression::{self, Coding, ResponseTraits};

use super::encoder::BodyEncoder;
use super::headers::{self, lists};
use super::response_body::ResponseBody;
use crate::ingress::context::WorkerContext;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Returns the coding that a client prefers.
pub(super) fn accepted(head: &Parts) -> Option<Coding> {
    let accepted = head.headers.get(ACCEPT_ENCODING)?;
    let site = head.headers.get(SEC_FETCH_SITE).map(HeaderValue::as_bytes);
    let has_credentials = [COOKIE, AUTHORIZATION]
        .iter()
        .any(|name| head.headers.contains_key(name));
    if !compression::is_allowed_for(head.method.as_str(), site, has_credentials) {
        return None;
    }
    compression::negotiate(accepted.to_str().ok()?)
}

/// Turns a request that resumes a download into one for the whole response.
///
/// All codings share a validator. So a client that accepts one may hold the start of a compressed
/// body, while the service would send the rest of the plain one.
pub(super) fn restart_download(headers: &mut HeaderMap) {
    if headers.remove(IF_RANGE).is_some() {
        headers.remove(RANGE);
    }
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
            || headers.contains_key(CONTENT_RANGE)
            || lists(headers, CACHE_CONTROL, "no-transform"),
    });
    if is_worthwhile && let Some(encoder) = BodyEncoder::new(coding, length, &context.encoders) {
        response.body_mut().compress(encoder);
        describe(response.headers_mut(), coding);
    } else if response.status() == StatusCode::NOT_MODIFIED {
        // A cache copies these headers to its response, which may be compressed.
        headers::vary(response.headers_mut(), "Accept-Encoding");
    }
}

/// Adjusts the headers to the coding. `ETag` stays as it is, because clients send it back in
/// `If-Match`, and WebDAV clients compare it with the tags in listings (ADR 0036).
fn describe(headers: &mut HeaderMap, coding: Coding) {
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static(coding.as_str()));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    headers::remove_digests(headers);
    headers::vary(headers, "Accept-Encoding");
}
