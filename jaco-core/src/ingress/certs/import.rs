//! Certificates that an operator imports: which are accepted, and which domains they serve.
//!
//! An imported certificate takes precedence over ACME for every domain that it covers, even after
//! it has expired.

use std::collections::BTreeSet;

use crate::cluster::cert_names::{is_host_name, name_covers, overlaps};
use crate::cluster::certs::{ImportedCertificate, Leaf};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{ANY_DOMAIN, Domain};
use crate::time::Timestamp;

/// Maximum size of a chain file or a key file, in bytes.
pub const MAX_PEM_BYTES: usize = 64 << 10;

/// The reason why a certificate cannot be imported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    #[error("the {0} file must be at most {MAX_PEM_BYTES} bytes")]
    TooLarge(&'static str),
    #[error("the chain file does not contain valid PEM certificates")]
    ChainNotPem,
    #[error("the key file does not contain an unencrypted PEM private key")]
    KeyNotPem,
    #[error("the key must be RSA with 2048 to 8192 bits, ECDSA P-256, P-384 or P-521, or Ed25519")]
    UnsupportedKey,
    #[error("the key does not match the first certificate of the chain")]
    KeyMismatch,
    #[error("the certificate has no DNS name among its subject alternative names")]
    NoNames,
    #[error("the certificate expired at {0}")]
    Expired(Timestamp),
    #[error("the certificate is not valid before {0}")]
    NotYetValid(Timestamp),
}

impl From<ImportError> for Error {
    fn from(error: ImportError) -> Self {
        let reason = match error {
            ImportError::TooLarge(_) => "too_large",
            ImportError::ChainNotPem => "chain_not_pem",
            ImportError::KeyNotPem => "key_not_pem",
            ImportError::UnsupportedKey => "unsupported_key",
            ImportError::KeyMismatch => "key_mismatch",
            ImportError::NoNames => "no_names",
            ImportError::Expired(_) => "expired",
            ImportError::NotYetValid(_) => "not_yet_valid",
        };
        Error::new(ErrorCode::CertInvalid, error.to_string()).with("reason", reason)
    }
}

/// Checks the sizes of the two files.
///
/// # Errors
///
/// [`ImportError::TooLarge`].
pub fn check_sizes(chain: &str, key: &str) -> Result<(), ImportError> {
    let mut files = [("chain", chain), ("key", key)].into_iter();
    let oversized = files.find(|(_, text)| text.len() > MAX_PEM_BYTES);
    oversized.map_or(Ok(()), |(file, _)| Err(ImportError::TooLarge(file)))
}

/// Checks that a leaf certificate is valid now, and returns its host names in order.
///
/// # Errors
///
/// [`ImportError::Expired`], [`ImportError::NotYetValid`], [`ImportError::NoNames`].
pub fn accept(leaf: &Leaf, now: Timestamp) -> Result<Vec<Domain>, ImportError> {
    if leaf.not_after <= now {
        return Err(ImportError::Expired(leaf.not_after));
    }
    if leaf.not_before > now {
        return Err(ImportError::NotYetValid(leaf.not_before));
    }
    let is_host = |name: &&String| is_host_name(name.strip_prefix("*.").unwrap_or(name));
    let names: BTreeSet<Domain> = leaf.names.iter().filter(is_host).map(Domain::new).collect();
    if names.is_empty() {
        return Err(ImportError::NoNames);
    }
    Ok(names.into_iter().collect())
}

/// Returns the imported name that covers `domain`, with its certificate. An exact name takes
/// precedence over a wildcard.
pub fn covering<'a>(
    state: &'a ClusterState,
    domain: &Domain,
) -> Option<(&'a Domain, &'a ImportedCertificate)> {
    let matching = names(state).filter(|(name, _)| name_covers(name, domain));
    matching.min_by_key(|(name, _)| *name != domain)
}

/// Returns the imported names for which a route accepts TLS, each with its certificate.
pub fn in_use(state: &ClusterState) -> impl Iterator<Item = (&Domain, &ImportedCertificate)> {
    names(state).filter(|(name, _)| {
        let deployments = state.deployments.values().filter(|it| !it.deleting);
        let mut routes = deployments.flat_map(|deployment| &deployment.spec().routes);
        let matches = |domain: &Domain| domain.as_str() == ANY_DOMAIN || overlaps(name, domain);
        routes.any(|route| route.tls && matches(&route.domain))
    })
}

/// Returns all imported names, each with its certificate.
pub(crate) fn names(state: &ClusterState) -> impl Iterator<Item = (&Domain, &ImportedCertificate)> {
    let certificates = state.imported_certs.iter();
    certificates.flat_map(|it| it.names.iter().map(move |name| (name, it)))
}
