//! Converts keys, requests and certificates between the CA's formats and the types of `jaco_core`.

use std::net::Ipv4Addr;
use std::time::Duration;

use instant_acme::RenewalInfo;
use jaco_core::hash::hex;
use jaco_core::id::Domain;
use jaco_core::ingress::certs::{Leaf, RenewalAdvice};
use jaco_core::time::Timestamp;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate, X509Error};

use crate::transport::pki;

/// Generates a P-256 key in PEM format.
pub(super) fn new_key() -> Result<String, rcgen::Error> {
    Ok(KeyPair::generate()?.serialize_pem())
}

/// Creates a DER-encoded certificate signing request for one domain.
pub(super) fn request(domain: &Domain, key: &str) -> Result<Vec<u8>, rcgen::Error> {
    let key = KeyPair::from_pem(key)?;
    let mut params = CertificateParams::new(vec![domain.to_string()])?;
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(&key)?.der().to_vec())
}

/// The reason why a certificate chain cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum LeafError {
    #[error(transparent)]
    Pem(#[from] pki::PkiError),
    #[error(transparent)]
    Der(#[from] x509_parser::nom::Err<X509Error>),
    #[error(transparent)]
    Extension(#[from] X509Error),
}

/// Parses the first certificate of a chain.
pub(super) fn leaf(chain: &str) -> Result<Leaf, LeafError> {
    let chain = pki::certificates(chain)?;
    let (_, leaf) = X509Certificate::from_der(&chain[0])?;
    let names = leaf.subject_alternative_name()?;
    let names = names.map(|names| names.value.general_names.as_slice());
    let name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(octets) => {
            let octets = <[u8; 4]>::try_from(*octets).ok()?;
            Some(Ipv4Addr::from(octets).to_string())
        }
        _ => None,
    };
    Ok(Leaf {
        serial: hex(leaf.raw_serial()),
        not_before: to_timestamp(leaf.validity().not_before.timestamp()),
        not_after: to_timestamp(leaf.validity().not_after.timestamp()),
        names: names.unwrap_or_default().iter().filter_map(name).collect(),
    })
}

/// Converts the renewal window that a CA suggests.
pub(super) fn renewal_advice(info: &RenewalInfo, again: Duration) -> RenewalAdvice {
    let window = &info.suggested_window;
    RenewalAdvice::Window {
        start: to_timestamp(window.start.unix_timestamp()),
        end: to_timestamp(window.end.unix_timestamp()),
        again,
    }
}

/// Converts seconds since the epoch to a timestamp. Earlier times are clamped to the epoch.
fn to_timestamp(seconds: i64) -> Timestamp {
    Timestamp(
        u64::try_from(seconds)
            .unwrap_or_default()
            .saturating_mul(1_000),
    )
}
