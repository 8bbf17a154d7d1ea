//! The service that holds a DNS zone, for DNS-01 challenges and managed address records.

use std::collections::BTreeSet;

use async_trait::async_trait;

use crate::ingress::dns_records::{RecordSet, RecordSetChange};

/// A client that changes the records of one zone. Names are fully qualified, without a final dot.
/// Changes return within minutes, and do not wait for propagation.
#[async_trait]
pub trait DnsProvider: Send + Sync + 'static {
    /// Creates a TXT record, whose value is base64url.
    async fn add(&self, name: &str, value: &str) -> Result<(), DnsProviderError>;

    /// Deletes the TXT record that has this value.
    async fn remove(&self, name: &str, value: &str) -> Result<(), DnsProviderError>;

    /// Returns the records of these names, without any that a wildcard supplies. The result may
    /// include other names, and may split a set into several.
    async fn record_sets(
        &self,
        names: &BTreeSet<String>,
    ) -> Result<Vec<RecordSet>, DnsProviderError>;

    /// Applies the changes of several names, those of each in order, and as fast as the provider's
    /// limits allow. No set is empty in between. Where the provider allows, a change fails if its
    /// set has changed since it was read. After an error, any of the changes may have been made.
    async fn apply(&self, names: &[Vec<RecordSetChange>]) -> Result<(), DnsProviderError>;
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
