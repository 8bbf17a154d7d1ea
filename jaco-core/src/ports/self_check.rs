//! A node's part of the cluster-wide network check.

use async_trait::async_trait;

use crate::network::view::check::CheckRow;

/// Checks this node's network.
#[async_trait]
pub trait SelfCheck: Send + Sync + 'static {
    /// Runs every check once and returns a row for each.
    async fn check(&self) -> Vec<CheckRow>;
}
