//! The encrypted network between nodes.

use std::net::Ipv4Addr;

use async_trait::async_trait;

use super::HostError;
use crate::cluster::node::MeshEnd;
use crate::id::MeshKey;
use crate::network::mesh::Peer;

/// This node's WireGuard interface and its peers. All calls are idempotent.
#[async_trait]
pub trait Mesh: Send + Sync + 'static {
    /// Brings the interface up with its address, using kernel WireGuard if available and userspace
    /// otherwise. Returns the endpoint to publish to other nodes.
    async fn ensure(&self, address: Ipv4Addr) -> Result<MeshEnd, HostError>;

    /// Returns the peers that are configured on the interface.
    async fn observe(&self) -> Result<Vec<Peer>, HostError>;

    /// Adds or updates a peer.
    async fn set(&self, peer: &Peer) -> Result<(), HostError>;

    /// Removes a peer. Succeeds if it does not exist.
    async fn remove(&self, key: MeshKey) -> Result<(), HostError>;

    /// Deletes the interface with its key, peers and routes, which can outlive the daemon.
    async fn delete(&self) -> Result<(), HostError>;
}
