//! Docker networks with fixed subnets.

use async_trait::async_trait;

use super::RuntimeError;
use crate::id::ClusterId;
use crate::network::bridges::{Bridge, ObservedBridge};

/// Creates and removes the cluster's Docker networks on this node. All calls are idempotent.
#[async_trait]
pub trait BridgeNetworks: Send + Sync + 'static {
    /// Lists the cluster's Docker networks on this node.
    async fn observe(&self, cluster: &ClusterId) -> Result<Vec<ObservedBridge>, RuntimeError>;

    /// Creates the network if it does not exist. Fails if it exists with different settings.
    async fn ensure(&self, bridge: &Bridge) -> Result<(), RuntimeError>;

    /// Removes a network by its Docker name. Succeeds if it does not exist; fails if containers are
    /// attached.
    async fn remove(&self, engine_name: &str) -> Result<(), RuntimeError>;
}
