//! Rate limit for invalid join tokens, per address.
//!
//! Each address has a budget of attempts that refills over time. The counts are local to each node.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use crate::error::{Error, ErrorCode};
use crate::time::Timestamp;

/// Maximum number of consecutive invalid tokens from one address.
pub const BURST: u32 = 5;
/// Time to regain one attempt.
pub const REFILL: Duration = Duration::from_secs(10);
/// Maximum number of addresses tracked. The oldest is evicted first.
const MAX_ADDRESSES: usize = 1_024;

/// The attempts that each address has used.
#[derive(Clone, Debug, Default)]
pub struct Attempts {
    used: BTreeMap<IpAddr, Used>,
}

#[derive(Clone, Copy, Debug)]
struct Used {
    tries: u32,
    /// The time of the last refill, or of the first attempt.
    since: Timestamp,
}

impl Attempts {
    /// Uses one attempt of `address`. Call [`Attempts::refund`] if the token turns out to be valid.
    ///
    /// # Errors
    ///
    /// `join_token_invalid` if the address has no attempts left.
    pub fn begin(&mut self, address: IpAddr, now: Timestamp) -> Result<(), Error> {
        let key = network(address);
        if !self.used.contains_key(&key) && self.used.len() >= MAX_ADDRESSES {
            self.evict(now);
        }
        let fresh = Used {
            tries: 0,
            since: now,
        };
        let used = self.used.entry(key).or_insert(fresh);
        used.refill(now);
        if used.tries >= BURST {
            let again = used.since + REFILL;
            let message = format!("too many invalid join tokens from {address}");
            return Err(Error::new(ErrorCode::JoinTokenInvalid, message).with("next_try_at", again));
        }
        used.tries += 1;
        Ok(())
    }

    /// Refunds one attempt to `address`.
    pub fn refund(&mut self, address: IpAddr) {
        let key = network(address);
        if let Some(used) = self.used.get_mut(&key) {
            used.tries = used.tries.saturating_sub(1);
            if used.tries == 0 {
                self.used.remove(&key);
            }
        }
    }

    /// Returns the number of addresses being tracked.
    pub fn tracked_addresses(&self) -> usize {
        self.used.len()
    }

    /// Evicts all addresses with a full budget or, if there are none, the oldest.
    fn evict(&mut self, now: Timestamp) {
        self.used.values_mut().for_each(|used| used.refill(now));
        self.used.retain(|_, used| used.tries > 0);
        if self.used.len() >= MAX_ADDRESSES {
            let oldest = self.used.iter().min_by_key(|(_, used)| used.since);
            if let Some(oldest) = oldest.map(|(key, _)| *key) {
                self.used.remove(&oldest);
            }
        }
    }
}

impl Used {
    fn refill(&mut self, now: Timestamp) {
        let step = u64::try_from(REFILL.as_millis()).unwrap_or(u64::MAX);
        let back = now.0.saturating_sub(self.since.0) / step;
        let tries = u32::try_from(back).unwrap_or(u32::MAX);
        self.tries = self.tries.saturating_sub(tries);
        // A full budget does not accumulate refill time.
        self.since = match self.tries {
            0 => now,
            _ => Timestamp(self.since.0 + back * step),
        };
    }
}

/// Returns the rate limit key: the /64 for IPv6, since a client can pick any address in it.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => {
            let [a, b, c, d, ..] = v6.segments();
            Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0).into()
        }
        v4 => v4,
    }
}
