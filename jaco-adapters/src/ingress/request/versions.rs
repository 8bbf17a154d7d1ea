//! Sends a request during an update: to the version that was drawn, and after a 404 to the other.

use std::net::IpAddr;
use std::sync::Arc;

use hyper::header::{CACHE_CONTROL, COOKIE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Uri};
use jaco_core::ingress::Route;
use jaco_core::ingress::route_rules::UpstreamChoice;
use jaco_core::ingress::versions::{RouteVersions, VersionDraw, is_found, is_shared};

use super::attempts::{RequestAttempts, UpstreamResponse};
use super::error::ProxyError;
use super::response_rules::ResponseRules;
use crate::ingress::telemetry::access_log::AccessLogEntry;

/// A request to a route whose deployment is being updated.
pub(super) struct VersionedRequest {
    versions: Arc<RouteVersions>,
    draw: VersionDraw,
    method: Method,
    target: Uri,
}

impl VersionedRequest {
    /// Draws the version, unless the request goes to another service than the route's own.
    pub(super) fn draw(
        route: &Route,
        choice: UpstreamChoice<'_>,
        head: &Parts,
        client: IpAddr,
        random: u64,
    ) -> Option<Box<Self>> {
        let versions = route.policy.as_ref()?.versions.as_ref()?;
        if !std::ptr::eq(choice.upstreams, route.upstreams.as_slice()) {
            return None;
        }

        let cookies = head.headers.get_all(COOKIE).iter();
        let cookies = cookies.filter_map(|line| std::str::from_utf8(line.as_bytes()).ok());
        let draw = match choice.pinned {
            Some(pinned) => versions.of_sticky_client(pinned, client),
            None => versions.draw(cookies, random),
        };

        Some(Box::new(Self {
            versions: Arc::clone(versions),
            draw,
            method: head.method.clone(),
            target: head.uri.clone(),
        }))
    }

    /// Returns the response for the client, and counts that of the drawn version.
    pub(super) async fn run(
        &self,
        attempts: &mut RequestAttempts<'_>,
        entry: Option<&mut AccessLogEntry>,
        rules: &mut ResponseRules,
    ) -> Result<UpstreamResponse, ProxyError> {
        let choice = UpstreamChoice {
            upstreams: attempts.upstreams,
            pinned: attempts.pinned,
        };
        attempts.pinned = attempts.choose(self.versions.others(self.draw));

        let result = attempts.run(entry).await;
        let status = result
            .as_ref()
            .ok()
            .map(|answered| answered.response.status().as_u16());
        if status.is_some() || attempts.was_dropped {
            let mut samples = attempts.context.shared.samples.lock();
            samples.count(
                &self.versions,
                self.draw,
                status.filter(|_| !attempts.was_dropped),
            );
        }

        let answered = result?;

        rules.pin(choice, &answered.upstream);

        let other = self.ask_other_version(attempts, &answered).await;
        let mut samples = attempts.context.shared.samples.lock();
        samples.count_fallback(
            &self.versions,
            self.draw,
            self.target.path(),
            other.is_some(),
        );

        let answered = other.unwrap_or(answered);
        rules.cookies.extend(self.cookie(&answered, rules.is_tls));
        Ok(answered)
    }

    fn cookie(&self, answered: &UpstreamResponse, is_tls: bool) -> Option<HeaderValue> {
        let cookie = self.draw.cookie(is_tls)?;
        let lines = answered.response.headers().get_all(CACHE_CONTROL).iter();
        if is_shared(lines.filter_map(|line| line.to_str().ok())) {
            return None;
        }

        HeaderValue::from_bytes(cookie.as_bytes()).ok()
    }

    async fn ask_other_version(
        &self,
        attempts: &RequestAttempts<'_>,
        answered: &UpstreamResponse,
    ) -> Option<UpstreamResponse> {
        let position = attempts
            .upstreams
            .iter()
            .position(|upstream| *upstream == answered.upstream)?;
        let status = answered.response.status().as_u16();
        let excluded = self
            .versions
            .after_not_found(self.method.as_str(), status, position)?;
        if attempts.upload.is_some() {
            return None;
        }

        let second = attempts.run_once(excluded).await?;
        is_found(second.response.status().as_u16()).then_some(second)
    }
}
