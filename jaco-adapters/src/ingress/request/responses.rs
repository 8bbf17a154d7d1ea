//! Responses that the ingress generates itself.

use bytes::Bytes;
use hyper::body::Body as _;
use hyper::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION,
    RETRY_AFTER, SERVER, WWW_AUTHENTICATE,
};
use hyper::{Response, StatusCode};

use super::error::ProxyError;
use super::response_body::ResponseBody;

fn text(status: StatusCode, text: Bytes) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::text(text));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(SERVER, HeaderValue::from_static("jaco"));
    headers.insert(
        CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    );
    response
}

/// Builds the response to an ACME challenge.
pub(super) fn challenge(answer: &str) -> Response<ResponseBody> {
    text(StatusCode::OK, Bytes::copy_from_slice(answer.as_bytes()))
}

/// Redirects plain HTTP to the same URL with TLS.
pub(super) fn redirect(location: HeaderValue) -> Response<ResponseBody> {
    let body = Bytes::from_static(b"this host is served over HTTPS\n");
    let mut response = text(StatusCode::PERMANENT_REDIRECT, body);
    response.headers_mut().insert(LOCATION, location);
    response
}

/// Builds the response of a route that only redirects.
pub(super) fn moved(status: StatusCode, location: HeaderValue) -> Response<ResponseBody> {
    let mut response = text(status, Bytes::from_static(b"this page has moved\n"));
    response.headers_mut().insert(LOCATION, location);
    response
}

/// Asks for a user name and password.
pub(super) fn unauthorized(realm: &str) -> Response<ResponseBody> {
    let body = Bytes::from_static(b"a user name and password are required\n");
    let mut response = text(StatusCode::UNAUTHORIZED, body);
    let challenge = format_args!("Basic realm=\"{realm}\", charset=\"UTF-8\"");
    let challenge = super::headers::value(challenge, 64);
    response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    response
}

/// Builds the response during maintenance, as a page or as plain text.
pub(super) fn maintenance(message: &str, is_page: bool) -> Response<ResponseBody> {
    let message = match message {
        "" => "This site is down for maintenance. Please try again in a few minutes.",
        message => message,
    };
    let (body, content_type) = if is_page {
        let escaped = message.replace('&', "&amp;").replace('<', "&lt;");
        let page = include_str!("maintenance.html").replace("{message}", &escaped);
        (page, "text/html; charset=utf-8")
    } else {
        (format!("{message}\n"), "text/plain; charset=utf-8")
    };
    let mut response = text(StatusCode::SERVICE_UNAVAILABLE, body.into());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(RETRY_AFTER, HeaderValue::from_static("30"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Builds an error response with a one-line explanation.
pub(super) fn error(error: ProxyError) -> Response<ResponseBody> {
    let body = Bytes::from_static(error.text().as_bytes());
    let mut response = text(error.status(), body);
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    match error {
        ProxyError::NoUpstream
        | ProxyError::Unreachable
        | ProxyError::AuthUnavailable
        | ProxyError::NoCertificate => {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        ProxyError::BadRequest(_) | ProxyError::ConnectMethod => {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        ProxyError::TooManyRequests(wait) => {
            let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
            headers.insert(RETRY_AFTER, seconds.into());
        }
        ProxyError::NoRoute
        | ProxyError::NoUpstreamTls
        | ProxyError::InvalidResponse
        | ProxyError::Timeout
        | ProxyError::Forbidden
        | ProxyError::TooLarge => {}
    }
    response
}

/// Builds an error response for a gRPC client, which reads only the headers.
pub(super) fn grpc_error(error: ProxyError) -> Response<ResponseBody> {
    to_grpc(self::error(error), error.grpc_status(), error.text())
}

/// Converts the response of a rule or of an authentication server for a gRPC client.
pub(super) fn grpc_refusal(response: Response<ResponseBody>) -> Response<ResponseBody> {
    let (status, message) = match response.status().as_u16() {
        301 | 308 => ("12", "the service has moved"),
        300..=399 | 401 | 407 => ("16", "authentication is required"),
        400..=499 => ("7", "the request was denied"),
        _ => ("14", "the service is unavailable"),
    };
    to_grpc(response, status, message)
}

fn to_grpc(
    response: Response<ResponseBody>,
    status: &'static str,
    message: &'static str,
) -> Response<ResponseBody> {
    let mut response = response.map(|_| ResponseBody::empty());
    let headers = response.headers_mut();

    headers.remove(CONTENT_LENGTH);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    let status = HeaderValue::from_static(status);
    headers.insert(HeaderName::from_static("grpc-status"), status);
    let message = HeaderValue::from_static(message.trim_end());
    headers.insert(HeaderName::from_static("grpc-message"), message);
    response
}

/// Builds a response without a body, such as that to a CORS preflight.
pub(super) fn no_content() -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

/// Removes the body of a response to HEAD, which the ingress or a login server may have written.
/// hyper does that only for HTTP/1.
pub(super) fn omit_body(response: &mut Response<ResponseBody>) {
    if response.body().is_end_stream() {
        return;
    }

    let body = std::mem::replace(response.body_mut(), ResponseBody::empty());
    if let Some(length) = body.size_hint().exact() {
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
    }
}
