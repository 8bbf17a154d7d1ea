//! Tracks when each address was last returned in an answer, since clients may cache it for the TTL.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use jaco_core::discovery::{TTL, Zones};

/// The zones being served, with the time at which each address was last returned.
pub(super) struct ServedZones {
    pub(super) zones: Arc<Zones>,
    last_returned: HashMap<Ipv4Addr, Arc<AtomicU64>>,
    /// Times are stored as milliseconds since this instant. Zero means that the address was never
    /// returned.
    epoch: Instant,
}

impl Default for ServedZones {
    fn default() -> Self {
        Self {
            zones: Arc::default(),
            last_returned: HashMap::new(),
            epoch: Instant::now(),
        }
    }
}

impl ServedZones {
    /// Returns a copy that serves `zones`. Removed addresses stay tracked for as long as clients
    /// may have them cached.
    pub(super) fn with(&self, zones: Arc<Zones>) -> Self {
        let kept = self
            .last_returned
            .iter()
            .filter(|(_, mark)| self.is_recent(mark));
        let mut last_returned: HashMap<_, _> =
            kept.map(|(at, mark)| (*at, Arc::clone(mark))).collect();
        for address in zones.addresses() {
            let known = self.last_returned.get(&address);
            let mark = || known.map(Arc::clone).unwrap_or_default();
            last_returned.entry(address).or_insert_with(mark);
        }
        Self {
            zones,
            last_returned,
            epoch: self.epoch,
        }
    }

    /// Records that `addresses` were returned in an answer.
    pub(super) fn record_answer(&self, addresses: &[Ipv4Addr]) {
        let now = self.now();
        let marks = addresses.iter().filter_map(|it| self.last_returned.get(it));
        marks.for_each(|mark| mark.store(now, Ordering::Relaxed));
    }

    /// Returns true if `address` was returned in an answer within the last TTL.
    pub(super) fn was_returned(&self, address: Ipv4Addr) -> bool {
        let mark = self.last_returned.get(&address);
        mark.is_some_and(|mark| self.is_recent(mark))
    }

    fn is_recent(&self, mark: &AtomicU64) -> bool {
        let ttl = Duration::from_secs(TTL.into()).as_millis();
        let at = mark.load(Ordering::Relaxed);
        at > 0 && u128::from(self.now().saturating_sub(at)) < ttl
    }

    fn now(&self) -> u64 {
        let age = u64::try_from(self.epoch.elapsed().as_millis());
        age.unwrap_or(u64::MAX).saturating_add(1)
    }
}
