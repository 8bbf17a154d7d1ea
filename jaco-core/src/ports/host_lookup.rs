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

    /// Returns the end of the chain of CNAME records at a name, in lower case and without a final
    /// dot. Returns `None` if there is no such record, or no resolver responds.
    async fn alias_target(&self, name: &str) -> Option<String>;

    /// Returns true if one of the name's authoritative servers responds without this TXT value.
    async fn lacks_text(&self, name: &str, value: &str) -> bool;
}
