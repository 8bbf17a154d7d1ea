//! The state behind route rules that all workers share.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use jaco_core::id::DeploymentName;
use jaco_core::ingress::port_forwards::PortForwards;
use jaco_core::ingress::rate_limit::{RateLimiter, RateUsage};
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::ingress::route_rules::MAX_HELD_REQUESTS;
use jaco_core::ingress::trust::{ProxyHeaderPolicy, TrustedPeers};
use jaco_core::manifest::route_rules::RateLimit;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::demand::WaitingHandshakes;
use super::password_checks::PasswordChecks;
use super::table::Table;

/// Trusted proxies, rate limits and logins, and what held requests and handshakes wait for.
pub(crate) struct SharedState {
    trusted: TrustedPeers,
    pub(crate) rate_limits: RateLimits,
    pub(crate) logins: PasswordChecks,
    pub(crate) held: HeldRequests,
    /// The responses of deployments that are being updated.
    pub(crate) samples: Mutex<ResponseSamples>,
    pub(crate) handshakes: WaitingHandshakes,
    /// Notified after each new table.
    pub(crate) published: Notify,
    /// The sources for the next table.
    pub(super) port_sources: ArcSwapOption<PortForwards>,
}

/// A rate limiter with its clock.
pub(crate) struct RateLimits {
    limiter: Mutex<RateLimiter>,
    start: Instant,
}

/// The requests that are being held. Each has a clone of its deployment's [`Arc`].
#[derive(Default)]
pub(crate) struct HeldRequests(Mutex<BTreeMap<DeploymentName, Arc<()>>>);

impl SharedState {
    pub(super) fn new(trusted: TrustedPeers) -> Self {
        Self {
            trusted,
            rate_limits: RateLimits {
                limiter: Mutex::default(),
                start: Instant::now(),
            },
            logins: PasswordChecks::default(),
            held: HeldRequests::default(),
            samples: Mutex::default(),
            handshakes: WaitingHandshakes::new(),
            published: Notify::new(),
            port_sources: ArcSwapOption::empty(),
        }
    }

    /// Returns the PROXY header policy for a peer, or `None` if it is not a trusted load balancer.
    /// A member's address is never trusted, because its containers use it too.
    pub(super) fn proxy_header_policy(
        &self,
        table: &Table,
        peer: IpAddr,
    ) -> Option<ProxyHeaderPolicy> {
        let policy = self.trusted.preamble(peer)?;
        let is_member = table.routes.members.contains(&peer.to_canonical());
        (!is_member).then_some(policy)
    }
}

impl RateLimits {
    /// Admits a request, or returns the time until the client can be admitted.
    pub(crate) fn admit(&self, limit: (u64, &RateLimit), client: IpAddr) -> Result<(), Duration> {
        let mut limiter = self.limiter.lock();
        limiter.admit(limit, client, self.start.elapsed())
    }

    pub(super) fn take_usage(&self) -> Vec<RateUsage> {
        self.limiter.lock().take_usage(self.start.elapsed())
    }

    pub(super) fn add_usage(&self, usage: &[RateUsage]) {
        self.limiter.lock().add_usage(usage, self.start.elapsed());
    }
}

impl HeldRequests {
    /// Counts a request until the result is dropped. Returns `None` at the deployment's limit.
    pub(crate) fn enter(&self, deployment: &DeploymentName) -> Option<Arc<()>> {
        let mut held = self.0.lock();
        held.retain(|_, count| Arc::strong_count(count) > 1);

        let count = held.entry(deployment.clone()).or_default();
        (Arc::strong_count(count) <= MAX_HELD_REQUESTS).then(|| Arc::clone(count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_requests_are_limited_per_deployment() {
        let (held, shop) = (HeldRequests::default(), DeploymentName::new("shop"));
        let mut requests: Vec<_> = std::iter::from_fn(|| held.enter(&shop)).collect();

        assert_eq!(requests.len(), MAX_HELD_REQUESTS);
        assert!(held.enter(&DeploymentName::new("blog")).is_some());
        requests.pop();
        assert!(held.enter(&shop).is_some());
    }
}
