//! Reads the chain and key that an operator imports.

use jaco_core::ingress::certs::Leaf;
use jaco_core::ingress::certs::import::{ImportError, check_sizes};
use pem::{EncodeConfig, LineEnding, Pem};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::convert;
use crate::transport::pki;

/// Checks that the ingress can serve `chain` with `key`, and returns the chain and its leaf.
///
/// The returned chain contains only certificates. It is stored unencrypted, and many tools write
/// the key to the same file.
///
/// # Errors
///
/// Fails if a file is too large or malformed, or the key does not belong to the first certificate.
pub fn read_certificate(chain: &str, key: &str) -> Result<(String, Leaf), ImportError> {
    check_sizes(chain, key)?;
    let certificates = pki::certificates(chain).map_err(|_| ImportError::ChainNotPem)?;
    let is_malformed = |der: &CertificateDer<'_>| X509Certificate::from_der(der).is_err();
    let is_complete = chain.matches("CERTIFICATE-----").count() == 2 * certificates.len();
    if !is_complete || certificates.iter().any(is_malformed) {
        return Err(ImportError::ChainNotPem);
    }
    let chain: String = certificates.iter().map(to_pem).collect();
    let leaf = convert::leaf(&chain).map_err(|_| ImportError::ChainNotPem)?;
    let key = pki::private_key(key).map_err(|_| ImportError::KeyNotPem)?;
    let key = any_supported_type(&key).map_err(|_| ImportError::UnsupportedKey)?;
    match CertifiedKey::new(certificates, key).keys_match() {
        Ok(()) => Ok((chain, leaf)),
        Err(rustls::Error::InconsistentKeys(_)) => Err(ImportError::KeyMismatch),
        // rustls rejects X.509 version 1, which cannot have alternative names.
        Err(_) if leaf.names.is_empty() => Err(ImportError::NoNames),
        Err(_) => Err(ImportError::ChainNotPem),
    }
}

fn to_pem(certificate: &CertificateDer<'_>) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    pem::encode_config(&Pem::new("CERTIFICATE", certificate.as_ref()), config)
}
