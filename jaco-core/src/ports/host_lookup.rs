//! Resolves names outside the cluster.

use std::collections::BTreeSet;
use std::net::IpAddr;

use async_trait::async_trait;

use super::HostError;

/// A client for the node's upstream DNS resolvers.
#[async_trait]
pub trait HostLookup: Send + Sync + 'static {
    /// Returns the IPv4 and IPv6 addresses of a name, or an empty set if it has none or does not
    /// exist. Fails if no resolver responds.
    async fn addresses(&self, name: &str) -> Result<BTreeSet<IpAddr>, HostError>;
}
