//! An ACME (RFC 8555) certificate authority with HTTP-01 and DNS-01 validation.

use async_trait::async_trait;

use crate::cluster::certs::{AccountKey, Challenge};
use crate::id::Domain;
use crate::ingress::certs::{Leaf, RenewalAdvice};

pub use crate::ingress::certs::refusal::Refusal;

/// A client for any ACME directory. Methods do not retry after a rejection, and return within
/// minutes. Dropping a future does not undo its effects at the CA.
#[async_trait]
pub trait CertificateAuthority: Send + Sync + 'static {
    /// Creates an account and agrees to the CA's terms. The returned credentials are secret.
    async fn register(&self, account: &AccountKey) -> Result<Vec<u8>, Refusal>;

    /// Places an order for one domain. `replaced` is the chain of the same account that it renews:
    /// some CAs exempt such orders from their rate limits.
    async fn order(
        &self,
        credentials: &[u8],
        domain: &Domain,
        replaced: Option<&str>,
        validation: Validation,
    ) -> Result<PlacedOrder, Refusal>;

    /// Generates a PEM private key for a certificate.
    fn new_key(&self) -> Result<String, Refusal>;

    /// Resumes an order from its current state: marks the challenge as ready if necessary, and
    /// fetches the certificate for `key`.
    async fn complete(
        &self,
        credentials: &[u8],
        order: &str,
        domain: &Domain,
        key: &str,
        validation: Validation,
    ) -> Result<Progress, Refusal>;

    /// Asks the CA when the certificate should be renewed.
    async fn renewal(&self, credentials: &[u8], chain: &str) -> Result<RenewalAdvice, Refusal>;
}

/// The way in which a CA checks the control of a domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validation {
    Http,
    Dns,
}

/// An order that a CA accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedOrder {
    /// The URL of the order at the CA.
    pub url: String,
    /// The challenge to serve, or `None` if the CA has already validated the domain.
    pub challenge: Option<Challenge>,
}

/// The progress of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The CA issued this PEM chain with this leaf certificate.
    Issued { chain: String, leaf: Leaf },
    /// The CA has not finished yet, so poll again later.
    Pending,
}
