//! A DNS responder that only records its zones.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use jaco_core::discovery::Zones;
use jaco_core::ports::DnsResponder;
use parking_lot::Mutex;

/// Records the published zones. Tests can mark addresses as in use.
#[derive(Debug, Default)]
pub struct FakeDns(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    published: Vec<Arc<Zones>>,
    taken: BTreeSet<Ipv4Addr>,
}

impl FakeDns {
    /// Marks an address as in use by another process.
    pub fn take(&self, gateway: Ipv4Addr) {
        self.0.lock().taken.insert(gateway);
    }

    /// Returns the current zones.
    pub fn zones(&self) -> Option<Arc<Zones>> {
        self.0.lock().published.last().cloned()
    }

    /// Returns the addresses that the responder listens on.
    pub fn listening(&self) -> BTreeSet<Ipv4Addr> {
        let state = self.0.lock();
        state.wanted().difference(&state.taken).copied().collect()
    }
}

impl State {
    fn wanted(&self) -> BTreeSet<Ipv4Addr> {
        let zones = self.published.last();
        zones.iter().flat_map(|zones| zones.gateways()).collect()
    }
}

impl DnsResponder for FakeDns {
    fn publish(&self, zones: Arc<Zones>) {
        self.0.lock().published.push(zones);
    }

    fn was_named(&self, _: Ipv4Addr) -> bool {
        false
    }

    fn failed_listeners(&self) -> Vec<(String, String)> {
        let state = self.0.lock();
        let wanted = state.wanted();
        let failed = wanted.intersection(&state.taken);
        failed
            .map(|gateway| (format!("{gateway}:53"), "address in use".to_owned()))
            .collect()
    }
}
