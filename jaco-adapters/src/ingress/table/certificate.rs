//! Loads certificates and their private keys for TLS handshakes.

use std::sync::Arc;

use jaco_core::cluster::certs::Issued;
use jaco_core::hash::unhex;
use jaco_core::id::Domain;
use jaco_core::ports::{SealError, Sealer};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::sign::CertifiedKey;
use zeroize::Zeroizing;

use crate::transport::pki;

pub(super) struct ServedCertificate {
    /// The PEM chain. Serial numbers do not identify certificates of different issuers.
    pub(super) chain: String,
    pub(super) key: Arc<CertifiedKey>,
}

/// The reason why a certificate cannot be served.
#[derive(Debug, thiserror::Error)]
pub(super) enum UnusableCertificate {
    #[error("the encrypted key is not valid hex")]
    NotHex,
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error(transparent)]
    NotText(#[from] std::str::Utf8Error),
    #[error(transparent)]
    Pem(#[from] pki::PkiError),
    #[error(transparent)]
    Key(#[from] rustls::Error),
}

/// Decrypts a certificate's key and checks that it matches the certificate.
pub(super) fn open(
    domain: &Domain,
    issued: &Issued,
    sealer: &dyn Sealer,
) -> Result<ServedCertificate, UnusableCertificate> {
    let sealed = unhex(&issued.key_sealed).ok_or(UnusableCertificate::NotHex)?;
    let key = sealer.open(&issued.key_name(domain), &sealed);
    let key = Zeroizing::new(key?);
    let key = std::str::from_utf8(&key)?;
    let key = pki::private_key(key)?;
    let key = any_supported_type(&key)?;
    let chain = pki::certificates(&issued.chain)?;
    let key = CertifiedKey::new(chain, key);
    key.keys_match()?;
    Ok(ServedCertificate {
        chain: issued.chain.clone(),
        key: Arc::new(key),
    })
}
