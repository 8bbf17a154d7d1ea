//! Applies a route's policy to a response, including an error.

use std::sync::Arc;

use bytes::Bytes;
use hyper::Response;
use hyper::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE,
    CONTENT_TYPE, ETAG, HeaderMap, HeaderName, HeaderValue, LAST_MODIFIED, LOCATION, ORIGIN,
    PROXY_AUTHORIZATION, SET_COOKIE, TRAILER,
};
use hyper::http::request::Parts;
use jaco_core::ingress::error_pages::HtmlPreference;
use jaco_core::ingress::route_rules::{RoutePolicy, UpstreamChoice};
use jaco_core::ingress::{Upstream, cors, redirect};
use jaco_core::manifest::spec::Content;

use super::headers;
use super::response_body::ResponseBody;

/// The changes that a policy makes to the response of one request.
pub(super) struct ResponseRules {
    pub(super) policy: Arc<RoutePolicy>,
    pub(super) is_tls: bool,
    pub(super) html: HtmlPreference,
    origin: Option<HeaderValue>,
    /// The client's view of the route, if the service's redirects need its prefix.
    pub(super) stripped: Option<redirect::PrefixedSite>,
    /// Cookies to set: the sticky one, a preview's, and those of the authentication server.
    pub(super) cookies: Vec<HeaderValue>,
    /// The user that basic authentication has identified.
    pub(super) user: Option<HeaderValue>,
    /// The client's `Proxy-Authorization`, which only the authentication server gets.
    pub(super) proxy_credentials: Option<HeaderValue>,
    /// True if the response is that of the authentication server, such as its login page.
    pub(super) is_denied: bool,
}

/// An error page that all responses share.
struct SharedPage(Arc<Content>);

impl AsRef<[u8]> for SharedPage {
    fn as_ref(&self) -> &[u8] {
        self.0.bytes().unwrap_or_default()
    }
}

impl ResponseRules {
    pub(super) fn new(policy: &Arc<RoutePolicy>, head: &Parts, is_tls: bool) -> Self {
        let accepted = head.headers.get_all(ACCEPT).iter();
        let accepted = accepted.filter_map(|line| line.to_str().ok());

        Self {
            policy: Arc::clone(policy),
            is_tls,
            html: accepted.map(HtmlPreference::of).max().unwrap_or_default(),
            origin: head.headers.get(ORIGIN).cloned(),
            stripped: None,
            cookies: Vec::new(),
            user: None,
            proxy_credentials: head.headers.get(PROXY_AUTHORIZATION).cloned(),
            is_denied: false,
        }
    }

    /// Keeps the client on the replica that answered, unless its cookie already names it.
    pub(super) fn pin(&mut self, choice: UpstreamChoice<'_>, answered: &Upstream) {
        let pinned = choice.pinned.map(|at| &choice.upstreams[at]);
        if self.policy.rules.sticky && pinned != Some(answered) {
            let cookie = self.policy.sticky_cookie(&answered.replica, self.is_tls);
            self.cookies
                .extend(HeaderValue::from_bytes(cookie.as_bytes()));
        }
    }

    pub(super) fn apply(self, response: &mut Response<ResponseBody>) {
        let status = response.status().as_u16();
        if let Some(page) = self.policy.error_page(status).filter(|_| !self.is_denied) {
            headers::vary(response.headers_mut(), "Accept");
            if self
                .html
                .replaces(text(response.headers().get(CONTENT_TYPE)))
            {
                replace_body(response, Bytes::from_owner(SharedPage(Arc::clone(page))));
            }
        }

        let headers = response.headers_mut();
        if !self.is_denied {
            self.restore_prefix(headers);
        }
        self.share_across_origins(headers);
        for (name, value) in self.policy.security_headers(self.is_tls) {
            let entry = headers.entry(HeaderName::from_static(name));
            entry.or_insert(HeaderValue::from_static(value));
        }

        let is_failure = status >= 400 || self.is_denied;
        change_headers(headers, self.policy.response_headers(is_failure));
        if self.policy.preview_login.is_some() {
            // A shared cache cannot see that a request with only a cookie was authenticated.
            headers.append(CACHE_CONTROL, HeaderValue::from_static("private"));
        }
        for cookie in self.cookies {
            headers.append(SET_COOKIE, cookie);
        }
    }

    fn restore_prefix(&self, headers: &mut HeaderMap) {
        if let Some(site) = &self.stripped
            && let Some(location) = headers.get(LOCATION)
            && let Ok(location) = std::str::from_utf8(location.as_bytes())
            && let Some(location) = site.location(location)
        {
            change_headers(headers, [("location", location)]);
        }
    }

    fn share_across_origins(&self, headers: &mut HeaderMap) {
        let origin = text(self.origin.as_ref());
        let Some(settings) = self.policy.cors_for(origin, self.is_tls) else {
            return;
        };

        if self.policy.rules.cors.is_some() {
            headers::remove_if(headers, |name| cors::GRANTS.contains(&name));
        }
        headers::vary(headers, "Origin");
        change_headers(headers, cors::response_headers(&settings, origin));
    }
}

/// Returns the text of a header, or an empty one if it is missing or not ASCII.
pub(super) fn text(value: Option<&HeaderValue>) -> &str {
    value
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

/// Sets the headers that have a value, and removes the others.
pub(super) fn change_headers(
    headers: &mut HeaderMap,
    changes: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
) {
    for (name, value) in changes {
        let (name, value) = (name.as_ref(), value.as_ref());
        if value.is_empty() {
            headers.remove(name);
        } else if let (Ok(name), Ok(value)) = (
            HeaderName::try_from(name),
            HeaderValue::from_bytes(value.as_bytes()),
        ) {
            // Fails only if the map is full, which the limit on a message's headers rules out.
            let _ = headers.try_insert(name, value);
        }
    }
}

/// Replaces the body with an HTML page. Headers such as `WWW-Authenticate` are kept.
fn replace_body(response: &mut Response<ResponseBody>, page: Bytes) {
    let headers = response.headers_mut();
    for name in [
        CONTENT_DISPOSITION,
        CONTENT_ENCODING,
        CONTENT_RANGE,
        ETAG,
        LAST_MODIFIED,
        TRAILER,
    ] {
        headers.remove(name);
    }
    headers::remove_digests(headers);

    let html = HeaderValue::from_static("text/html; charset=utf-8");
    headers.insert(CONTENT_TYPE, html);
    headers.insert(CONTENT_LENGTH, page.len().into());
    *response.body_mut() = ResponseBody::text(page);
}
