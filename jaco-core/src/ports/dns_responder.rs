//! The DNS server of the containers on this node (spec 07, DNS).

use std::net::Ipv4Addr;
use std::sync::Arc;

use crate::node::dns::Zones;

/// Answers on the gateway address of every bridge, over UDP and TCP. Opens the listeners that the
/// zones need and closes all others; a bridge need not be up yet.
pub trait DnsResponder: Send + Sync + 'static {
    /// Replaces the zones. Queries that wait for an upstream are not affected.
    fn publish(&self, zones: Arc<Zones>);

    /// True if an address was part of an answer within the last [`TTL`](crate::node::dns::TTL), so
    /// that a client may still keep it.
    fn was_named(&self, _address: Ipv4Addr) -> bool {
        false
    }

    /// Listeners that could not be opened, with the reason, by address.
    fn failed_listeners(&self) -> Vec<(String, String)>;
}
