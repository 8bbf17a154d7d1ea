//! Asks an authentication server about a request, as Authelia, authentik and oauth2-proxy expect.

use std::time::Duration;

use http_body_util::BodyExt;
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, EXPECT, HOST, HeaderMap, HeaderName, HeaderValue,
    PROXY_AUTHORIZATION, SET_COOKIE, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};
use hyper::http::request::Parts;
use hyper::{Request, Response, Uri};
use jaco_core::ingress::route_rules::{is_hidden_from_auth, is_identity_header, is_shown_to_auth};
use jaco_core::manifest::route_rules::{ForwardAuth, RouteRules};

use super::headers::{X_FORWARDED_HOST, remove_if};
use super::response_body::ResponseBody;
use crate::ingress::upstream::request_head::{ForwardedHeaders, RequestHead};

/// Maximum time for the server to begin its response.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time to read the body of an approval, so that its connection can be reused.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(50);

const X_FORWARDED_METHOD: HeaderName = HeaderName::from_static("x-forwarded-method");
const X_FORWARDED_URI: HeaderName = HeaderName::from_static("x-forwarded-uri");

/// Collects the client's headers that the server sees and the service does not.
pub(super) fn credentials(
    rules: &RouteRules,
    request: &HeaderMap,
    proxy_credentials: Option<HeaderValue>,
) -> HeaderMap {
    request
        .iter()
        .filter(|(name, _)| is_shown_to_auth(rules, name.as_str()))
        .map(|(name, value)| (name.clone(), value.clone()))
        .chain(proxy_credentials.map(|value| (PROXY_AUTHORIZATION, value)))
        .collect()
}

/// Builds the question: a GET without a body that describes the request. `head` must already have
/// its headers for the upstream, and `target` is the target that the client sent.
pub(super) fn question(
    auth: &ForwardAuth,
    path: &str,
    head: &Parts,
    target: &Uri,
    credentials: HeaderMap,
) -> Option<RequestHead> {
    let (mut question, ()) = Request::get(path).body(()).ok()?.into_parts();
    let mut headers = head.headers.clone();
    let framing = [CONTENT_LENGTH, TRANSFER_ENCODING, TRAILER, EXPECT];
    for name in framing.into_iter().chain([CONNECTION, UPGRADE, TE]) {
        headers.remove(name);
    }
    // Conditions concern the service's resource. The server's 304, 412 or 416 would be a denial.
    remove_if(&mut headers, |name| {
        name.starts_with("if-") || name == "range"
    });
    remove_if(&mut headers, |name| is_hidden_from_auth(auth, name));
    headers.extend(credentials);
    let authority = match auth.port {
        Some(port) => format!("{}:{port}", auth.host),
        None => auth.host.clone(),
    };
    // Overwrite even what a trusted load balancer has passed on: the server decides by these.
    let host = headers.insert(HOST, authority.parse().ok()?)?;
    headers.insert(X_FORWARDED_HOST, host);
    headers.insert(X_FORWARDED_METHOD, head.method.as_str().parse().ok()?);
    let target = target.path_and_query().map_or("/", |it| it.as_str());
    headers.insert(
        X_FORWARDED_URI,
        HeaderValue::from_bytes(target.as_bytes()).ok()?,
    );
    question.headers = headers;
    Some(RequestHead::take(
        &mut question,
        ForwardedHeaders::default(),
    ))
}

/// Copies the user's identity from an approval to the request. Returns the cookies that the server
/// sets, such as a renewed session.
pub(super) async fn accept(
    auth: &ForwardAuth,
    approval: Response<ResponseBody>,
    request: &mut HeaderMap,
) -> Vec<HeaderValue> {
    let (approval, mut body) = approval.into_parts();
    remove_if(request, |name| is_identity_header(auth, name));
    let names = auth.headers.iter().flat_map(HeaderName::try_from);
    for name in names {
        for value in approval.headers.get_all(&name) {
            request.append(&name, value.clone());
        }
    }
    let drain = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, drain).await;
    let cookies = approval.headers.get_all(SET_COOKIE);
    cookies.iter().cloned().collect()
}
