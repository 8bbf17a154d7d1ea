//! The routes, bridges and iptables rules in this host's kernel.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use async_trait::async_trait;

use crate::network::bridges::EngineChain;
use crate::network::mesh::EngineRule;

pub use crate::network::error::HostError;

/// Kernel settings that the mesh needs in addition to its interface. All calls are idempotent.
#[async_trait]
pub trait HostNetwork: Send + Sync + 'static {
    /// Returns the /32s that are routed into the mesh.
    async fn routes(&self) -> Result<BTreeSet<Ipv4Addr>, HostError>;

    /// Routes a /32 into the mesh. Packets on this route get `source` as their source address.
    async fn add_route(&self, to: Ipv4Addr, source: Ipv4Addr) -> Result<(), HostError>;

    /// Removes a route into the mesh. Succeeds if it does not exist.
    async fn remove_route(&self, to: Ipv4Addr) -> Result<(), HostError>;

    /// Configures a bridge to answer ARP requests for addresses behind the mesh.
    async fn prepare_bridge(&self, interface: &str) -> Result<(), HostError>;

    /// Removes a bridge that Docker left behind. Succeeds if it does not exist.
    async fn remove_bridge(&self, interface: &str) -> Result<(), HostError>;

    /// Creates an empty chain that Docker expects. Returns true if it was missing.
    async fn ensure_engine_chain(&self, chain: &EngineChain) -> Result<bool, HostError>;

    /// Inserts these rules before Docker's own, which would drop traffic between nodes.
    async fn ensure_engine_rules(&self, engine_rules: &[EngineRule]) -> Result<(), HostError>;
}
