//! Responses that the ingress generates itself.

use bytes::Bytes;
use hyper::header::{
    CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION, RETRY_AFTER, SERVER,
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

/// Builds an error response with a one-line explanation.
pub(super) fn error(error: ProxyError) -> Response<ResponseBody> {
    let body = Bytes::from_static(error.text().as_bytes());
    let mut response = text(error.status(), body);
    let headers = response.headers_mut();
    match error {
        ProxyError::NoUpstream | ProxyError::Unreachable => {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        ProxyError::BadRequest(_) | ProxyError::ConnectMethod => {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        ProxyError::NoRoute | ProxyError::Timeout => {}
    }
    response
}

/// Builds an error response for a gRPC client, which reads only the headers.
pub(super) fn grpc_error(error: ProxyError) -> Response<ResponseBody> {
    let mut response = self::error(error).map(|_| ResponseBody::empty());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    let status = HeaderValue::from_static(error.grpc_status());
    headers.insert(HeaderName::from_static("grpc-status"), status);
    let message = HeaderValue::from_static(error.text().trim_end());
    headers.insert(HeaderName::from_static("grpc-message"), message);
    response
}
