//! The host's firewall.

use async_trait::async_trait;

use super::HostError;
use crate::cluster::addresses::Pool;
use crate::node::network::firewall::Ruleset;
use crate::node::network::forwarding::AddressForward;

/// One table of the kernel's packet filter. All calls are idempotent.
#[async_trait]
pub trait Firewall: Send + Sync + 'static {
    /// Replaces the entire table in one transaction.
    async fn replace(&self, ruleset: &Ruleset) -> Result<(), HostError>;

    /// Reads the table from the kernel. Returns an empty ruleset if it does not exist.
    async fn observe(&self) -> Result<Ruleset, HostError>;

    /// Waits for any change to the packet filter. Never returns if the kernel does not report
    /// changes, so callers must also poll.
    async fn changed(&self);

    /// Forgets the UDP flows and the closed TCP connections that `forwards`, which are loaded,
    /// would send elsewhere. `pool` has the addresses of all containers.
    async fn forget_misdirected_flows(
        &self,
        _forwards: &[AddressForward],
        _pool: Pool,
    ) -> Result<(), HostError> {
        Ok(())
    }
}
