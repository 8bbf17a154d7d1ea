//! Applies a route's policy to a request. A plain route never gets here.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, COOKIE, HeaderMap, ORIGIN,
    UPGRADE,
};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use jaco_core::ingress::error_pages::HtmlPreference;
use jaco_core::ingress::redirect::{self, RedirectedRequest};
use jaco_core::ingress::route_rules::{RequestCheck, RoutePolicy, UpstreamChoice};
use jaco_core::ingress::{Route, RouteTable, Upstream, cors};
use jaco_core::manifest::route_rules::BasicAuth;
use jaco_core::ports::Clock;

use super::connection::ClientConnection;
use super::error::ProxyError;
use super::response_body::ResponseBody;
use super::response_rules::{ResponseRules, change_headers, text};
use super::{basic_auth, headers, preview_login, responses, target};
use crate::ingress::context::WorkerContext;
use crate::ingress::table::Table;
use crate::ingress::upstream::request_body::Upload;
use crate::system::SystemClock;

/// A request whose host and path are known.
#[derive(Clone, Copy)]
pub(super) struct RoutedRequest<'a> {
    pub(super) context: &'a WorkerContext,
    pub(super) client: &'a ClientConnection,
    /// The address of the client, which may be behind trusted load balancers. `None` if they report
    /// a malformed one, or if the peer is a load balancer that is not trusted.
    pub(super) address: Option<IpAddr>,
    pub(super) head: &'a Parts,
    pub(super) upload: Option<&'a Upload>,
    pub(super) host: &'a str,
    /// The matched path.
    pub(super) path: &'a str,
    /// True if the client used TLS, which a load balancer may have terminated.
    pub(super) was_tls: bool,
}

/// The response that the ingress sends instead of forwarding a request, if any.
type OwnResponse = Result<Option<Response<ResponseBody>>, ProxyError>;

const AMBIGUOUS_PATH: ProxyError =
    ProxyError::BadRequest("the path is another spelling of a protected path\n");

impl RoutedRequest<'_> {
    /// Runs those checks before forwarding that `is_due` selects. Sets `rules` for the response.
    pub(super) async fn screen(
        self,
        table: &Table,
        route: &Route,
        rules: &mut Option<Box<ResponseRules>>,
        is_due: fn(RequestCheck) -> bool,
    ) -> OwnResponse {
        let Some(policy) = &route.policy else {
            *rules = None;
            return self.require_tls(table, route);
        };
        let rules = rules.insert(Box::new(ResponseRules::new(
            policy,
            self.head,
            self.was_tls,
        )));
        if policy.rules.prefix_redirects {
            rules.stripped = Some(redirect::PrefixedSite::new(self.origin(), route));
        }

        let shared = &self.context.shared;
        let client = self.address.unwrap_or(self.client.ip);

        for check in RequestCheck::ORDER
            .into_iter()
            .filter(|check| is_due(*check))
        {
            let response = match check {
                RequestCheck::AddressLists if !policy.admits(self.address) => {
                    return Err(ProxyError::Forbidden);
                }
                RequestCheck::RateLimit => {
                    if let Some(limit) = &policy.rules.rate_limit {
                        let admitted = shared.rate_limits.admit((policy.id, limit), client);
                        admitted.map_err(ProxyError::TooManyRequests)?;
                    }
                    None
                }
                RequestCheck::PathSpelling
                    if (table.routes).is_ambiguous(self.host, self.head.uri.path(), route) =>
                {
                    return Err(AMBIGUOUS_PATH);
                }
                RequestCheck::RedirectToTls => self.require_tls(table, route)?,
                // A browser sends no credentials with a preflight.
                RequestCheck::Password => {
                    match (self.preflight(policy), &policy.rules.basic_auth) {
                        // A preview's own containers can reach its services directly anyway.
                        (None, Some(auth))
                            if table.previews.owner(self.client.ip) != Some(&route.deployment) =>
                        {
                            self.log_in(auth, rules, client).await?;
                            (rules.user.is_none()).then(|| responses::unauthorized(&auth.realm))
                        }
                        (preflight, _) => preflight,
                    }
                }
                RequestCheck::Maintenance => {
                    policy.maintenance_for(self.address).map(|maintenance| {
                        responses::maintenance(
                            &maintenance.message,
                            rules.html != HtmlPreference::Unwanted,
                        )
                    })
                }
                RequestCheck::BodySize => match self.upload.zip(policy.rules.max_body) {
                    Some((upload, limit)) if !upload.limit(limit) => {
                        return Err(ProxyError::TooLarge);
                    }
                    _ => None,
                },
                RequestCheck::Redirect => {
                    (self.redirect(route, policy)).or_else(|| self.add_slash(route, policy))
                }
                RequestCheck::AddressLists | RequestCheck::PathSpelling => None,
            };
            if response.is_some() {
                return Ok(response);
            }
        }
        Ok(None)
    }

    /// Sets the user of `rules` if the request has a valid password, or a preview's cookie.
    async fn log_in(
        &self,
        auth: &BasicAuth,
        rules: &mut ResponseRules,
        client: IpAddr,
    ) -> Result<(), ProxyError> {
        let headers = &self.head.headers;
        let logins = &self.context.shared.logins;
        rules.user = basic_auth::user(logins, &rules.policy, auth, headers, client).await?;

        if let Some(login) = &rules.policy.preview_login {
            let now = SystemClock.now();
            let remembered = preview_login::user(login, headers, now);
            match &rules.user {
                Some(user) if remembered.as_ref() != Some(user) => {
                    rules
                        .cookies
                        .extend(preview_login::issue(login, user, self.was_tls, now));
                }
                _ => rules.user = remembered,
            }
        }
        Ok(())
    }

    /// Redirects a plain request to a route with TLS, or fails while the route has no certificate.
    fn require_tls(&self, table: &Table, route: &Route) -> OwnResponse {
        if !route.tls || self.was_tls {
            return Ok(None);
        }
        if table.certificate(self.host).is_none() && !table.routes.is_on_demand(self.host) {
            return Err(ProxyError::NoCertificate);
        }

        let location = target::with_tls(self.host, self.context.https_port, &self.head.uri);
        Ok(Some(responses::redirect(location)))
    }

    /// Returns the first table in which the route no longer holds this request.
    pub(super) async fn hold(self, route: &Route, limit: Duration) -> Arc<Table> {
        let is_held = |routes: &RouteTable| {
            let route = routes.find(self.host, self.path);
            let policy = route.and_then(|route| route.policy.as_ref());
            policy.is_some_and(|policy| policy.hold_for(self.address).is_some())
        };

        self.context.hold(&route.deployment, limit, is_held).await
    }

    /// Returns the response if this is a CORS preflight, and the route has rules for it.
    fn preflight(&self, policy: &RoutePolicy) -> Option<Response<ResponseBody>> {
        let headers = &self.head.headers;
        let method = headers.get(ACCESS_CONTROL_REQUEST_METHOD);
        if self.head.method != Method::OPTIONS || method.and(headers.get(ORIGIN)).is_none() {
            return None;
        }

        let settings = policy.cors_for(text(headers.get(ORIGIN)), self.was_tls)?;
        let names = text(headers.get(ACCESS_CONTROL_REQUEST_HEADERS));
        let allowed = cors::preflight_headers(&settings, text(method), names);
        let mut response = responses::no_content();
        change_headers(response.headers_mut(), allowed);
        Some(response)
    }

    /// Returns the response of a route that only redirects.
    fn redirect(&self, route: &Route, policy: &RoutePolicy) -> Option<Response<ResponseBody>> {
        let target = policy.rules.redirect.as_ref()?;
        let request = RedirectedRequest {
            origin: &self.origin(),
            path: self.path,
            prefix: &route.path,
            query: self.head.uri.query(),
        };

        let status = redirect::status(target, self.head.method.as_str());
        moved(status, &redirect::location(target, request))
    }

    /// Redirects `/app` to `/app/`, so that the relative links of the service stay below it.
    fn add_slash(&self, route: &Route, policy: &RoutePolicy) -> Option<Response<ResponseBody>> {
        let is_upgrade = self.head.headers.contains_key(UPGRADE);
        if !policy.rules.prefix_redirects
            || self.path != route.path
            || !redirect::needs_slash(self.head.method.as_str(), is_upgrade)
        {
            return None;
        }

        let query = self.head.uri.query().map(|query| format!("?{query}"));
        let (origin, query) = (self.origin(), query.unwrap_or_default());
        moved(308, &format!("{origin}{}/{query}", route.path))
    }

    /// Returns the scheme, host and port that the client used.
    fn origin(&self) -> String {
        let scheme = if self.was_tls { "https" } else { "http" };
        format!("{scheme}://{}", self.authority())
    }

    fn authority(&self) -> String {
        match target::port(self.head) {
            Some(port) => format!("{}:{port}", self.host),
            None => self.host.to_owned(),
        }
    }
}

fn moved(status: u16, location: &str) -> Option<Response<ResponseBody>> {
    let location = headers::value(format_args!("{location}"), location.len());
    Some(responses::moved(
        StatusCode::from_u16(status).ok()?,
        location,
    ))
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
