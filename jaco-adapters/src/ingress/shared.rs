//! The state behind route rules that all workers share.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jaco_core::manifest::route_rules::RateLimit;
use jaco_core::node::ingress::rate_limit::{RateLimiter, RateUsage};
use jaco_core::node::trust::{ProxyHeaderPolicy, TrustedPeers};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use super::demand::WaitingHandshakes;
use super::table::Table;

/// Maximum number of logins that are remembered. At the limit, all are forgotten.
const MAX_LOGINS: usize = 10_000;
/// Maximum time that a request waits for its password to be checked.
const LOGIN_WAIT: Duration = Duration::from_secs(5);

/// Trusted proxies, rate limits and logins, and what held requests and handshakes wait for.
pub(crate) struct SharedState {
    trusted: TrustedPeers,
    pub(crate) rate_limits: RateLimits,
    pub(crate) logins: PasswordChecks,
    pub(crate) handshakes: WaitingHandshakes,
    /// Notified after each new table.
    pub(crate) published: Notify,
}

/// A rate limiter with its clock.
pub(crate) struct RateLimits {
    limiter: Mutex<RateLimiter>,
    start: Instant,
}

/// Runs password checks, which are slow by design, and remembers those that succeeded.
pub(crate) struct PasswordChecks {
    valid: Mutex<HashSet<Box<[u8]>>>,
    /// One check runs at a time, so that guessing cannot take more than one core.
    running: Arc<Semaphore>,
}

impl SharedState {
    pub(super) fn new(trusted: TrustedPeers) -> Self {
        Self {
            trusted,
            rate_limits: RateLimits {
                limiter: Mutex::default(),
                start: Instant::now(),
            },
            logins: PasswordChecks {
                valid: Mutex::default(),
                running: Arc::new(Semaphore::new(1)),
            },
            handshakes: WaitingHandshakes::new(),
            published: Notify::new(),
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

impl PasswordChecks {
    /// Runs `is_valid` on another thread, unless it has succeeded before for the same `key`.
    /// Returns `None` if too many checks are waiting.
    pub(crate) async fn check(
        &self,
        key: &[u8],
        is_valid: impl FnOnce() -> bool + Send + 'static,
    ) -> Option<bool> {
        let is_known = || self.valid.lock().contains(key);
        if is_known() {
            return Some(true);
        }
        let turn = tokio::time::timeout(LOGIN_WAIT, Arc::clone(&self.running).acquire_owned());
        let turn = turn.await.ok()?.ok()?;
        // A browser sends many requests at once, of which only the first needs a check.
        if is_known() {
            return Some(true);
        }
        // The thread holds the permit, because it keeps running if the client disconnects.
        let checked = tokio::task::spawn_blocking(move || (is_valid(), turn));
        let (is_valid, _turn) = checked.await.ok()?;
        if is_valid {
            let mut valid = self.valid.lock();
            if valid.len() >= MAX_LOGINS {
                valid.clear();
            }
            valid.insert(key.into());
        }
        Some(is_valid)
    }
}
