//! One floating address in this host's kernel and on its network.

use std::time::Duration;

use async_trait::async_trait;

use crate::id::NodeName;
use crate::network::error::HostError;
use crate::network::floating::FloatingSettings;

/// An address that this host may hold. All calls are idempotent.
#[async_trait]
pub trait FloatingAddress: Send + Sync + 'static {
    /// Returns its entry of `jacod.yaml`.
    fn settings(&self) -> &FloatingSettings;

    /// Checks that the host could hold the address, and changes nothing.
    async fn check(&self) -> Result<(), HostError>;

    /// Returns the hardware address of another machine that answers for the address. It takes a
    /// fraction of a second, and changes no neighbour cache.
    async fn probe(&self) -> Result<Option<String>, HostError>;

    /// Adds or renews the address. It must vanish after `lifetime` even if this process is dead,
    /// and must not become the source address of the host's own connections.
    async fn hold(&self, lifetime: Duration) -> Result<(), HostError>;

    /// Sends clients to this host, which is `node`. Dropping the future cancels the attempt.
    async fn announce(&self, node: &NodeName) -> Result<(), HostError>;

    /// Removes the address, if [`Self::hold`] has added it.
    async fn release(&self) -> Result<(), HostError>;
}
