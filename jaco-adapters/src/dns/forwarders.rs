//! The node's default forwarder, and the forwarders for services with their own `dns` list.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use super::forwarder::DnsForwarder;

/// Maximum number of per-service forwarders. Each has its own cache.
const MAX_LISTS: usize = 16;

pub(super) struct Forwarders {
    common: Rc<DnsForwarder>,
    own: RefCell<BTreeMap<Vec<IpAddr>, Rc<DnsForwarder>>>,
    /// Port of the upstreams in the `dns` lists of services.
    port: u16,
    timeout: Duration,
}

impl Forwarders {
    pub(super) fn new(upstreams: Vec<SocketAddr>, port: u16, timeout: Duration) -> Self {
        Self {
            common: Rc::new(DnsForwarder::new(upstreams, timeout)),
            own: RefCell::default(),
            port,
            timeout,
        }
    }

    /// Returns the forwarder for `upstreams`. An empty list selects the node's default forwarder.
    pub(super) fn of(&self, upstreams: &[IpAddr]) -> Rc<DnsForwarder> {
        if upstreams.is_empty() {
            return Rc::clone(&self.common);
        }
        let mut own = self.own.borrow_mut();
        if let Some(known) = own.get(upstreams) {
            return Rc::clone(known);
        }
        if own.len() >= MAX_LISTS {
            own.clear();
        }
        let addresses = upstreams.iter().map(|&at| (at, self.port).into());
        let new = Rc::new(DnsForwarder::new(addresses.collect(), self.timeout));
        own.insert(upstreams.to_vec(), Rc::clone(&new));
        new
    }
}
