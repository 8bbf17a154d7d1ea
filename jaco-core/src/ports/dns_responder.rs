//! The DNS server for the containers on this node.

use std::net::Ipv4Addr;
use std::sync::Arc;

use crate::discovery::Zones;

/// Serves DNS on the gateway address of every bridge, over UDP and TCP. Opens the listeners that
/// the zones need, even if a bridge is not up yet, and closes all others.
pub trait DnsResponder: Send + Sync + 'static {
    /// Replaces the zones. Queries that wait for an upstream are not affected.
    fn publish(&self, zones: Arc<Zones>);

    /// Returns true if an address was in an answer within the last
    /// [`TTL`](crate::discovery::TTL), so a client may still have it cached.
    fn was_named(&self, address: Ipv4Addr) -> bool;

    /// Returns true if the firewall must lead queries to
    /// [`RESPONDER_PORT`](crate::network::firewall::dns::RESPONDER_PORT).
    fn needs_redirect(&self) -> bool {
        false
    }

    /// Returns the address and error of each listener that failed to open.
    fn failed_listeners(&self) -> Vec<(String, String)>;
}
