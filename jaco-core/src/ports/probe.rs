//! Probes the network as programs on this host see it.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use async_trait::async_trait;

use super::HostError;

/// Sends test requests that have no side effects. Each waits a few seconds at most.
#[async_trait]
pub trait Probe: Send + Sync + 'static {
    /// Sends an echo request of `size` bytes with fragmentation disabled. Fails if no complete
    /// reply arrives.
    async fn echo(&self, to: Ipv4Addr, size: u16) -> Result<(), HostError>;

    /// Queries a resolver for the addresses of a name. Returns an empty set if the name does not
    /// exist, and fails if the resolver does not respond.
    async fn resolve(
        &self,
        resolver: Ipv4Addr,
        name: &str,
    ) -> Result<BTreeSet<Ipv4Addr>, HostError>;

    /// Sends an echo request through `bridge` as if from the container with the address `from`.
    /// Returns [`HostError::Unavailable`] if this implementation cannot do that.
    async fn echo_as(&self, bridge: &str, _from: Ipv4Addr, _to: Ipv4Addr) -> Result<(), HostError> {
        Err(unsupported(bridge))
    }

    /// Queries a resolver through `bridge` as if from the container with the address `from`.
    async fn resolve_as(
        &self,
        bridge: &str,
        _from: Ipv4Addr,
        _resolver: Ipv4Addr,
        _name: &str,
    ) -> Result<BTreeSet<Ipv4Addr>, HostError> {
        Err(unsupported(bridge))
    }
}

fn unsupported(bridge: &str) -> HostError {
    HostError::Unavailable(format!("cannot send packets from {bridge}"))
}
