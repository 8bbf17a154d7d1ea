//! When each address was last part of an answer: clients may keep it for the TTL.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use jaco_core::node::dns::{TTL, Zones};

/// The zones that are served, with a mark for each of their addresses.
pub(super) struct ServedZones {
    pub(super) zones: Arc<Zones>,
    given: HashMap<Ipv4Addr, Arc<AtomicU64>>,
    /// Marks are milliseconds after this instant; zero for an address that was never given.
    epoch: Instant,
}

impl Default for ServedZones {
    fn default() -> Self {
        Self {
            zones: Arc::default(),
            given: HashMap::new(),
            epoch: Instant::now(),
        }
    }
}

impl ServedZones {
    /// The next zones. Addresses that these lack keep their marks for as long as clients may keep
    /// the address.
    pub(super) fn with(&self, zones: Arc<Zones>) -> Self {
        let kept = self.given.iter().filter(|(_, mark)| self.is_recent(mark));
        let mut given: HashMap<_, _> = kept.map(|(at, mark)| (*at, Arc::clone(mark))).collect();
        for address in zones.addresses() {
            let known = self.given.get(&address);
            let mark = || known.map(Arc::clone).unwrap_or_default();
            given.entry(address).or_insert_with(mark);
        }
        Self {
            zones,
            given,
            epoch: self.epoch,
        }
    }

    /// Marks addresses that are part of an answer.
    pub(super) fn give(&self, addresses: &[Ipv4Addr]) {
        let now = self.now();
        let marks = addresses.iter().filter_map(|it| self.given.get(it));
        marks.for_each(|mark| mark.store(now, Ordering::Relaxed));
    }

    /// True if an address was given within the last TTL.
    pub(super) fn was_given(&self, address: Ipv4Addr) -> bool {
        let mark = self.given.get(&address);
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
