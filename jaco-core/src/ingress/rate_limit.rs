//! Per-client rate limits that hold across nodes. See ADR 0025.
//!
//! Each request costs its client `period / requests` of time, and a client is admitted while it
//! owes less than a burst (the generic cell rate algorithm). Nodes report these costs to each
//! other, and charge them like their own.
//!
//! Invariants (`tests/node/ingress/route_rules_props.rs`): one node admits at most `burst + rate ×
//! time`; a client within its rate is always admitted; memory is bounded.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::manifest::route_rules::RateLimit;

/// The time between two reports of a node to the other nodes.
pub const SHARE_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of clients that a node tracks, over all routes.
pub const MAX_CLIENTS: usize = 100_000;
/// Maximum number of clients in one report.
const MAX_REPORTED: usize = 10_000;
/// Minimum time between two scans for clients that owe nothing.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);

/// The ID of a route, and a client.
type ClientKey = (u64, IpAddr);

/// The cost of the requests that one node has admitted from a client since its last report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateUsage {
    route: u64,
    client: IpAddr,
    cost: Duration,
}

/// The state of all rate limits on one node. Times are monotonic, from any fixed start.
#[derive(Debug, Default)]
pub struct RateLimiter {
    /// The time at which each client will owe nothing.
    paid_at: BTreeMap<ClientKey, Duration>,
    unreported: BTreeMap<ClientKey, Duration>,
    purged_at: Duration,
}

impl RateLimiter {
    /// Admits a request and charges its client.
    ///
    /// # Errors
    ///
    /// Returns the time until the client can be admitted.
    pub fn admit(
        &mut self,
        (route, limit): (u64, &RateLimit),
        client: IpAddr,
        now: Duration,
    ) -> Result<(), Duration> {
        let key = (route, subscriber(client));
        let cost = limit.period / limit.requests.max(1);
        let paid_at = self.paid_at.get(&key).copied().unwrap_or_default();
        let credit = cost.saturating_mul(limit.burst.saturating_sub(1));
        let wait = paid_at.saturating_sub(now).saturating_sub(credit);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.charge(key, cost, now);
        if self.unreported.len() < MAX_REPORTED || self.unreported.contains_key(&key) {
            *self.unreported.entry(key).or_default() += cost;
        }
        Ok(())
    }

    /// Returns the costs that have not been reported yet, and forgets clients that owe nothing.
    pub fn take_usage(&mut self, now: Duration) -> Vec<RateUsage> {
        if now.saturating_sub(self.purged_at) >= PURGE_INTERVAL {
            self.paid_at.retain(|_, paid_at| *paid_at > now);
            self.purged_at = now;
        }
        let unreported = std::mem::take(&mut self.unreported).into_iter();
        let usage = unreported.map(|((route, client), cost)| RateUsage {
            route,
            client,
            cost,
        });
        usage.collect()
    }

    /// Charges the costs that another node has reported.
    pub fn add_usage(&mut self, usage: &[RateUsage], now: Duration) {
        // Assume the earliest time at which the requests can have arrived, to the client's benefit.
        let since = now.saturating_sub(SHARE_INTERVAL);
        for one in usage {
            self.charge((one.route, one.client), one.cost, since);
        }
    }

    /// Returns the number of clients that are tracked.
    pub fn tracked_clients(&self) -> usize {
        self.paid_at.len()
    }

    fn charge(&mut self, key: ClientKey, cost: Duration, now: Duration) {
        if self.paid_at.len() >= MAX_CLIENTS && !self.paid_at.contains_key(&key) {
            // Evict a neighbour, so that a flood from one network mostly displaces its own entries.
            let neighbour = self.paid_at.range(..key).next_back();
            let neighbour = neighbour.or_else(|| self.paid_at.first_key_value());
            if let Some((&evicted, _)) = neighbour {
                self.paid_at.remove(&evicted);
            }
        }
        let paid_at = self.paid_at.entry(key).or_default();
        *paid_at = now.max(*paid_at).saturating_add(cost);
    }
}

/// Returns the address under which a client is counted. An IPv6 client has a whole /64.
fn subscriber(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
        v4 @ IpAddr::V4(_) => v4,
    }
}
