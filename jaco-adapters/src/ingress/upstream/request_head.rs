//! The head of a request to an upstream, which every attempt reuses.

use std::rc::Rc;

use hyper::header::{CONNECTION, HOST, HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::http::uri::{Authority, Scheme};
use hyper::{Method, Request, Uri};

use super::request_body::RequestBody;

pub(crate) struct RequestHead {
    pub(super) method: Method,
    /// The target, without scheme and host.
    pub(super) uri: Uri,
    pub(super) headers: HeaderMap,
    /// Headers that are not in `headers`.
    pub(super) forwarded: ForwardedHeaders,
}

/// The headers that describe the client. A plain request writes them straight to the upstream,
/// which saves hashing their names.
#[derive(Default)]
pub(crate) struct ForwardedHeaders {
    pub(crate) addresses: Option<HeaderValue>,
    pub(crate) real_ip: Option<HeaderValue>,
    pub(crate) proto: Option<HeaderValue>,
    pub(crate) port: Option<HeaderValue>,
    pub(crate) host: Option<HeaderValue>,
    pub(crate) request_id: Option<HeaderValue>,
}

impl ForwardedHeaders {
    fn fields(&self) -> [(&'static str, &Option<HeaderValue>); 6] {
        [
            ("X-Forwarded-For", &self.addresses),
            ("X-Real-IP", &self.real_ip),
            ("X-Forwarded-Proto", &self.proto),
            ("X-Forwarded-Port", &self.port),
            ("X-Forwarded-Host", &self.host),
            ("X-Request-Id", &self.request_id),
        ]
    }

    pub(crate) fn insert_into(&self, headers: &mut HeaderMap) {
        for (name, value) in self.fields() {
            if let (Ok(name), Some(value)) = (HeaderName::try_from(name), value) {
                headers.insert(name, value.clone());
            }
        }
    }

    /// Appends the headers as lines of HTTP/1.1.
    pub(super) fn put_lines(&self, text: &mut Vec<u8>) {
        for (name, value) in self.fields() {
            if let Some(value) = value {
                text.extend_from_slice(name.as_bytes());
                text.extend_from_slice(b": ");
                text.extend_from_slice(value.as_bytes());
                text.extend_from_slice(b"\r\n");
            }
        }
    }
}

impl RequestHead {
    /// Takes the method, target and headers out of `head`.
    pub(crate) fn take(head: &mut Parts, forwarded: ForwardedHeaders) -> Self {
        Self {
            method: std::mem::take(&mut head.method),
            uri: std::mem::take(&mut head.uri),
            headers: std::mem::take(&mut head.headers),
            forwarded,
        }
    }

    /// Builds the HTTP/2 request, in which the host is part of the target and connection headers
    /// are not allowed.
    pub(crate) fn for_http2(&self, body: RequestBody) -> Request<RequestBody> {
        let mut headers = self.headers.clone();
        self.forwarded.insert_into(&mut headers);
        headers.remove(CONNECTION);
        let host = headers.remove(HOST);
        let mut target = self.uri.clone().into_parts();
        target.scheme = Some(Scheme::HTTP);
        target.authority = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
        let mut request = Request::new(body);
        *request.method_mut() = self.method.clone();
        // Without an authority, the target remains a path, which hyper sends unchanged.
        *request.uri_mut() = Uri::from_parts(target).unwrap_or_else(|_| self.uri.clone());
        *request.headers_mut() = headers;
        if let RequestBody::Upload(upload) = request.body() {
            Rc::clone(upload).watch_for_continue(&mut request);
        }
        request
    }
}
