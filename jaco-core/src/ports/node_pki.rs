//! The certificates with which members authenticate each other. All of them are PEM.

use crate::secret::Secret;
use crate::time::Timestamp;

/// A certificate or chain with its private key.
#[derive(Clone, Copy)]
pub struct CertifiedKey<'a> {
    pub cert: &'a str,
    pub key: &'a str,
}

/// A new CA that replaces the cluster's current one.
pub struct SuccessorCa {
    pub cert: String,
    pub key: Secret,
    /// The new certificate, cross-signed by the current CA.
    pub cross: String,
}

/// Issues and installs certificates. Methods fail if a certificate or key does not parse.
pub trait NodePki: Send + Sync + 'static {
    /// Splits a chain into its certificates.
    fn split(&self, chain: &str) -> Vec<String>;

    /// Returns the validity period of a chain's first certificate.
    fn validity(&self, chain: &str) -> Result<(Timestamp, Timestamp), PkiError>;

    /// Creates a CA and cross-signs it with the current one.
    fn new_ca(&self, cluster: &str, current: CertifiedKey<'_>) -> Result<SuccessorCa, PkiError>;

    /// Issues a new certificate for a node's existing key and names, and for `address`.
    fn renew(
        &self,
        ca: CertifiedKey<'_>,
        node: CertifiedKey<'_>,
        hostname: &str,
        address: Option<&str>,
    ) -> Result<String, PkiError>;

    /// Uses these CAs and this certificate for new connections. Changes nothing on failure.
    fn install(&self, cas: &str, node: CertifiedKey<'_>) -> Result<(), PkiError>;
}

/// A certificate or key that cannot be created, read or used.
#[derive(Debug, thiserror::Error)]
#[error("{what}: {reason}")]
pub struct PkiError {
    /// The operation that failed.
    pub what: &'static str,
    pub reason: String,
}
