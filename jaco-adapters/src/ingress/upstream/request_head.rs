//! The head of a request to an upstream, which every attempt reuses.

use std::rc::Rc;

use hyper::header::{CONNECTION, HOST, HeaderMap};
use hyper::http::request::Parts;
use hyper::http::uri::{Authority, Scheme};
use hyper::{Method, Request, Uri};

use super::request_body::RequestBody;

pub(crate) struct RequestHead {
    pub(super) method: Method,
    /// The target, without scheme and host.
    pub(super) uri: Uri,
    pub(super) headers: HeaderMap,
}

impl RequestHead {
    /// Takes the method, target and headers out of `head`.
    pub(crate) fn take(head: &mut Parts) -> Self {
        Self {
            method: std::mem::take(&mut head.method),
            uri: std::mem::take(&mut head.uri),
            headers: std::mem::take(&mut head.headers),
        }
    }

    /// Builds the HTTP/2 request, in which the host is part of the target and connection headers
    /// are not allowed.
    pub(crate) fn for_http2(&self, body: RequestBody) -> Request<RequestBody> {
        let mut headers = self.headers.clone();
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
