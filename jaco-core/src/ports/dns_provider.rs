//! The service that holds a DNS zone, for the records of DNS-01 challenges.

use async_trait::async_trait;

/// A client that changes the TXT records of one zone. Names are fully qualified, without a final
/// dot; values are base64url. Methods return within minutes, and do not wait for propagation.
#[async_trait]
pub trait DnsProvider: Send + Sync + 'static {
    /// Creates a TXT record.
    async fn add(&self, name: &str, value: &str) -> Result<(), DnsProviderError>;

    /// Deletes the TXT record that has this value.
    async fn remove(&self, name: &str, value: &str) -> Result<(), DnsProviderError>;
}

/// A failed change to a zone. The message is shown to operators and contains no credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DnsProviderError(pub String);

impl DnsProviderError {
    /// Creates an error from any reason.
    pub fn new(reason: impl std::fmt::Display) -> Self {
        Self(reason.to_string())
    }
}
