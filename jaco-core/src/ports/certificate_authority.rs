//! A certificate authority that speaks ACME (RFC 8555), with HTTP-01 validation.

use async_trait::async_trait;

use crate::certs::{Leaf, RenewalAdvice};
use crate::cluster::certs::{AccountKey, Challenge, Stage};
use crate::id::Domain;
use crate::time::Timestamp;

/// A client for any ACME directory. Methods do not retry after a refusal, and end within minutes.
/// Dropping a future does not undo what it has started at the CA.
#[async_trait]
pub trait CertificateAuthority: Send + Sync + 'static {
    /// Creates an account and agrees to the CA's terms. The returned credentials are secret.
    async fn register(&self, account: &AccountKey) -> Result<Vec<u8>, Refusal>;

    /// Places an order for one domain.
    async fn order(&self, credentials: &[u8], domain: &Domain) -> Result<PlacedOrder, Refusal>;

    /// The same for a certificate that takes the place of `replaced`, a chain of the same account:
    /// such orders do not count towards the limits of some CAs.
    async fn order_again(
        &self,
        credentials: &[u8],
        domain: &Domain,
        replaced: &str,
    ) -> Result<PlacedOrder, Refusal> {
        let _ = replaced;
        self.order(credentials, domain).await
    }

    /// Generates the private key for a certificate, PEM.
    fn new_key(&self) -> Result<String, Refusal>;

    /// Continues an order from its present state: tells the CA that the challenge is ready, unless
    /// it knows, and fetches the certificate for `key`.
    async fn complete(
        &self,
        credentials: &[u8],
        order: &str,
        domain: &Domain,
        key: &str,
    ) -> Result<Progress, Refusal>;

    /// Asks the CA when the certificate should be renewed.
    async fn renewal(&self, credentials: &[u8], chain: &str) -> Result<RenewalAdvice, Refusal>;
}

/// An order that a CA accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedOrder {
    /// Where it is.
    pub url: String,
    /// The challenge to answer; absent if the CA has validated the domain before.
    pub challenge: Option<Challenge>,
}

/// The progress of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The certificate chain, PEM, and the details of its leaf.
    Issued { chain: String, leaf: Leaf },
    /// The CA has not finished; ask again later.
    Pending,
}

/// Why a request to a CA failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Refusal {
    /// Where.
    pub stage: Stage,
    /// In its words.
    pub reason: String,
    /// The CA's rate limit was reached.
    pub rate_limited: bool,
    /// The CA wants no new attempt before this time.
    pub retry_at: Option<Timestamp>,
    /// The CA does not know the account, or no longer.
    pub unknown_account: bool,
}

impl Refusal {
    /// Creates a refusal that is neither a rate limit nor about the account.
    pub fn new(stage: Stage, reason: impl Into<String>) -> Self {
        Self {
            stage,
            reason: reason.into(),
            rate_limited: false,
            retry_at: None,
            unknown_account: false,
        }
    }
}
