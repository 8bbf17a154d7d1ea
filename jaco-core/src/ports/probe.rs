//! Tests the network as programs on this host see it (spec 07).

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use async_trait::async_trait;

use super::HostError;

/// Sends a request and waits a few seconds at most for the answer. Changes nothing.
#[async_trait]
pub trait Probe: Send + Sync + 'static {
    /// Sends an echo request of `size` bytes that no host on the way may fragment. An error if no
    /// complete reply arrives.
    async fn echo(&self, to: Ipv4Addr, size: u16) -> Result<(), HostError>;

    /// Asks a resolver for the addresses of a name; empty if it does not exist. An error if the
    /// resolver does not answer.
    async fn resolve(
        &self,
        resolver: Ipv4Addr,
        name: &str,
    ) -> Result<BTreeSet<Ipv4Addr>, HostError>;

    /// Sends an echo request as the container with the address `from` would, through the interface
    /// `bridge` of its network. [`HostError::Unavailable`] if this probe cannot do that.
    async fn echo_as(&self, bridge: &str, _from: Ipv4Addr, _to: Ipv4Addr) -> Result<(), HostError> {
        Err(unsupported(bridge))
    }

    /// Asks a resolver for the addresses of a name in the same way.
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
