//! The host's firewall.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use async_trait::async_trait;

use super::HostError;
use crate::cluster::addresses::Pool;
use crate::ingress::port_forwards::PortForwards;
use crate::ingress::port_passage::PortPassage;
use crate::network::firewall::Ruleset;
use crate::network::forwarding::AddressForward;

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

    /// Resets the connections to these addresses, on which a client could wait for hours.
    async fn reset_connections(&self, _receivers: &BTreeSet<Ipv4Addr>) -> Result<(), HostError> {
        Ok(())
    }

    /// Forwards exactly these published ports in the kernel, once the host's own firewall
    /// has admitted a flow. Assigns the stand-in address, and forgets misdirected flows.
    async fn forward_ports(&self, _forwards: Option<&PortForwards>) -> Result<(), HostError> {
        Ok(())
    }

    /// Returns how far recent flows to those ports have come through the host's own firewall.
    async fn observe_port_passage(&self) -> Result<PortPassage, HostError> {
        Ok(PortPassage::default())
    }

    /// Waits for any change to the rules of [`Self::forward_ports`]. Callers must also poll.
    async fn port_rules_changed(&self) {
        std::future::pending::<()>().await;
    }

    /// Returns the addresses of the replicas to which the kernel forwards an open TCP connection.
    async fn connected_replicas(&self) -> Result<BTreeSet<Ipv4Addr>, HostError> {
        Ok(BTreeSet::new())
    }
}
