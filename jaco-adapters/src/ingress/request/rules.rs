//! Applies a route's policy to a request and to its response. A plain route never gets here.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{
    ACCEPT, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, COOKIE, ETAG, HeaderMap,
    HeaderName, HeaderValue, LAST_MODIFIED, SET_COOKIE, TRAILER,
};
use hyper::http::request::Parts;
use hyper::{Response, StatusCode};
use jaco_core::node::ingress::policy::{self, RequestCheck, RoutePolicy, UpstreamChoice};
use jaco_core::node::ingress::redirect::{self, RedirectedRequest};
use jaco_core::node::ingress::{Route, Upstream};
use jaco_core::node::trust;
use tokio::time::{Instant, timeout_at};

use super::connection::ClientConnection;
use super::error::ProxyError;
use super::headers::{self, X_FORWARDED_FOR};
use super::response_body::ResponseBody;
use super::{basic_auth, responses};
use crate::ingress::context::WorkerContext;
use crate::ingress::table::Table;
use crate::ingress::upstream::request_body::Upload;

/// The changes that a policy makes to the response of one request, including an error.
pub(super) struct ResponseRules {
    pub(super) policy: Arc<RoutePolicy>,
    is_tls: bool,
    wants_html: bool,
    /// Cookies to set: the sticky one, and those of the authentication server.
    pub(super) cookies: Vec<HeaderValue>,
    /// The user that basic authentication has identified.
    pub(super) user: Option<HeaderValue>,
}

/// A request that has matched a route with a policy.
pub(super) struct RoutedRequest<'a> {
    pub(super) context: &'a WorkerContext,
    pub(super) client: &'a ClientConnection,
    pub(super) table: &'a Table,
    pub(super) route: &'a Route,
    pub(super) head: &'a Parts,
    pub(super) upload: Option<&'a Upload>,
    pub(super) host: &'a str,
    /// The matched path.
    pub(super) path: &'a str,
}

const AMBIGUOUS_PATH: ProxyError =
    ProxyError::BadRequest("the path is another spelling of a protected path\n");

impl RoutedRequest<'_> {
    /// Runs the checks that come before forwarding. Returns the response if the ingress answers
    /// itself. `to_https` is the redirect for a request that should have used TLS.
    pub(super) async fn screen(
        self,
        rules: &mut ResponseRules,
        mut to_https: Option<Response<ResponseBody>>,
    ) -> Result<Option<Response<ResponseBody>>, ProxyError> {
        let (shared, routes) = (&self.context.shared, &self.table.routes);
        let policy = &*Arc::clone(&rules.policy);
        let address = self.client_address();
        for check in RequestCheck::ORDER {
            let response = match check {
                RequestCheck::AddressLists if !policy.admits(address) => {
                    return Err(ProxyError::Forbidden);
                }
                RequestCheck::RateLimit if let Some(limit) = &policy.rules.rate_limit => {
                    let client = address.unwrap_or(self.client.ip);
                    let admitted = shared.rate_limits.admit((policy.id, limit), client);
                    admitted.map_err(ProxyError::TooManyRequests)?;
                    None
                }
                RequestCheck::PathSpelling
                    if routes.is_ambiguous(self.host, self.head.uri.path(), self.route) =>
                {
                    return Err(AMBIGUOUS_PATH);
                }
                RequestCheck::RedirectToTls => to_https.take(),
                RequestCheck::Password if let Some(auth) = &policy.rules.basic_auth => {
                    let headers = &self.head.headers;
                    rules.user = basic_auth::user(&shared.logins, policy, auth, headers).await?;
                    (rules.user.is_none()).then(|| responses::unauthorized(&auth.realm))
                }
                RequestCheck::Maintenance => (policy.maintenance.as_ref())
                    .map(|it| responses::maintenance(&it.message, rules.wants_html)),
                RequestCheck::BodySize
                    if let Some((upload, limit)) = self.upload.zip(policy.rules.max_body)
                        && !upload.limit(limit) =>
                {
                    return Err(ProxyError::TooLarge);
                }
                RequestCheck::Redirect => self.redirect(policy, rules.is_tls),
                RequestCheck::AddressLists
                | RequestCheck::RateLimit
                | RequestCheck::PathSpelling
                | RequestCheck::Password
                | RequestCheck::BodySize => None,
            };
            if response.is_some() {
                return Ok(response);
            }
        }
        Ok(None)
    }

    /// Returns the address of the client, which may be behind trusted load balancers.
    fn client_address(&self) -> Option<IpAddr> {
        let forwarded = self.head.headers.get_all(X_FORWARDED_FOR).iter();
        let forwarded = forwarded.map(|line| line.to_str().unwrap_or_default());
        let is_trusted = |address: IpAddr| {
            let policy = || self.context.shared.proxy_header_policy(self.table, address);
            self.client.is_trusted && policy().is_some()
        };
        trust::client_address(self.client.ip, forwarded, is_trusted)
    }

    /// Returns the response of a route that only redirects.
    fn redirect(&self, policy: &RoutePolicy, is_tls: bool) -> Option<Response<ResponseBody>> {
        let target = policy.rules.redirect.as_ref()?;
        let scheme = if is_tls { "https" } else { "http" };
        let origin = match self.context.port(is_tls).to_str() {
            Ok("80" | "443") | Err(_) => format!("{scheme}://{}", self.host),
            Ok(port) => format!("{scheme}://{}:{port}", self.host),
        };
        let request = RedirectedRequest {
            origin: &origin,
            path: self.path,
            prefix: &self.route.path,
            query: self.head.uri.query(),
        };
        let location = redirect::location(target, request);
        let location = headers::value(format_args!("{location}"), location.len());
        let status = StatusCode::from_u16(redirect::status(target, self.head.method.as_str()));
        Some(responses::moved(status.ok()?, location))
    }
}

/// Returns the first table in which the route of a request no longer holds requests, or the newest
/// one once `deadline` has passed.
pub(super) async fn hold(
    context: &WorkerContext,
    (host, path): (&str, &str),
    deadline: Instant,
) -> Arc<Table> {
    loop {
        // Subscribe before reading the table, so that no change is missed.
        let published = context.shared.published.notified();
        let table = context.table();
        let policy = table
            .routes
            .find(host, path)
            .and_then(|it| it.policy.as_ref());
        if policy.is_none_or(|policy| policy.hold().is_none()) {
            return table;
        }
        drop(table);
        if timeout_at(deadline, published).await.is_err() {
            return context.table();
        }
    }
}

/// Chooses the replicas for a request, by its sticky cookie and the canary's share.
pub(super) fn choose<'a>(
    context: &WorkerContext,
    policy: &'a RoutePolicy,
    own: &'a [Upstream],
    headers: &HeaderMap,
) -> UpstreamChoice<'a> {
    let cookies = headers.get_all(COOKIE).iter();
    let cookies = cookies.filter_map(|line| std::str::from_utf8(line.as_bytes()).ok());
    policy.choose(own, cookies, context.random())
}

/// Sets the headers that have a value, and removes the others.
pub(super) fn change_headers<'a>(
    headers: &mut HeaderMap,
    changes: impl IntoIterator<Item = (&'a String, &'a String)>,
) {
    for (name, value) in changes {
        if value.is_empty() {
            headers.remove(name.as_str());
        } else if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), value.parse()) {
            // Fails only if the map is full, which the limit on a message's headers rules out.
            let _ = headers.try_insert(name, value);
        }
    }
}

impl ResponseRules {
    pub(super) fn new(policy: &Arc<RoutePolicy>, head: &Parts, is_tls: bool) -> Self {
        let mut accepted = head.headers.get_all(ACCEPT).iter();
        Self {
            policy: Arc::clone(policy),
            is_tls,
            wants_html: accepted.any(|it| it.to_str().is_ok_and(|it| it.contains("text/html"))),
            cookies: Vec::new(),
            user: None,
        }
    }

    /// Keeps the client on the replica that answered, unless its cookie already names it.
    pub(super) fn pin(&mut self, route: &Route, choice: UpstreamChoice<'_>, answered: &Upstream) {
        let pinned = choice.pinned.map(|at| &choice.upstreams[at]);
        if self.policy.rules.sticky && pinned != Some(answered) {
            let cookie = policy::sticky_cookie(&answered.replica, &route.path, self.is_tls);
            self.cookies.extend(HeaderValue::try_from(cookie));
        }
    }

    pub(super) fn apply(self, response: &mut Response<ResponseBody>) {
        let status = response.status().as_u16();
        let page = self.policy.error_page(status).filter(|_| self.wants_html);
        if let Some(page) = page.and_then(|page| page.bytes()) {
            replace_body(response, page);
        }
        let headers = response.headers_mut();
        for (name, value) in self.policy.security_headers(self.is_tls) {
            let entry = headers.entry(HeaderName::from_static(name));
            entry.or_insert(HeaderValue::from_static(value));
        }
        change_headers(headers, &self.policy.rules.response_headers);
        for cookie in self.cookies {
            headers.append(SET_COOKIE, cookie);
        }
    }
}

/// Replaces the body with an HTML page. Headers such as `WWW-Authenticate` are kept.
fn replace_body(response: &mut Response<ResponseBody>, page: &[u8]) {
    let headers = response.headers_mut();
    for name in [
        CONTENT_ENCODING,
        CONTENT_RANGE,
        ETAG,
        LAST_MODIFIED,
        TRAILER,
    ] {
        headers.remove(name);
    }
    let html = HeaderValue::from_static("text/html; charset=utf-8");
    headers.insert(CONTENT_TYPE, html);
    headers.insert(CONTENT_LENGTH, page.len().into());
    *response.body_mut() = ResponseBody::text(Bytes::copy_from_slice(page));
}
