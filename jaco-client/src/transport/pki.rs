//! The cluster's certificate authority and the certificates of its nodes.
//!
//! All keys use P-256. A node uses its certificate both as a server, for clients and peers, and as
//! a client of its peers.

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use aws_lc_rs::digest;
use jaco_core::hash::hex;
use jaco_core::members::keys::CERTIFICATE_LIFETIME;
pub use jaco_core::ports::PkiError;
use jaco_core::time::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType, SerialNumber,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

const CA_LIFETIME: Duration = Duration::from_secs(20 * 365 * 86_400);
const HEADER: &str = "-----BEGIN CERTIFICATE-----";
/// Certificates are backdated by this much, to tolerate clock differences between hosts.
const CLOCK_SKEW: Duration = Duration::from_secs(3600);

fn failed<E: std::fmt::Display>(what: &'static str) -> impl FnOnce(E) -> PkiError {
    move |error| PkiError {
        what,
        reason: error.to_string(),
    }
}

/// A certificate chain and its private key, both in PEM format.
#[derive(Clone)]
pub struct TlsIdentity {
    /// The leaf certificate, followed by the CA's.
    pub chain: String,
    /// The private key, in PKCS#8 format.
    pub key: String,
}

impl std::fmt::Debug for TlsIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity")
            .field("key", &"[redacted]")
            .finish_non_exhaustive()
    }
}

/// Creates a CA and returns its certificate and private key in PEM format.
///
/// # Errors
///
/// Fails if the key cannot be generated.
pub fn new_authority(cluster: &str) -> Result<(String, String), PkiError> {
    let key = KeyPair::generate().map_err(failed("generate CA key"))?;
    let certificate = authority_params(cluster)
        .self_signed(&key)
        .map_err(failed("sign CA certificate"))?;
    Ok((certificate.pem(), key.serialize_pem()))
}

fn authority_params(cluster: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, format!("JACO cluster {cluster}"));
    // Do not limit the path length, because cross-signing puts older CAs above newer ones.
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_validity(&mut params, CA_LIFETIME);
    params
}

/// A signing CA: its certificate and private key in PEM format.
#[derive(Clone, Copy)]
pub struct Authority<'a> {
    pub cert: &'a str,
    pub key: &'a str,
}

impl Authority<'_> {
    fn issuer(self) -> Result<Issuer<'static, KeyPair>, PkiError> {
        let key = KeyPair::from_pem(self.key).map_err(failed("read CA key"))?;
        Issuer::from_ca_cert_pem(self.cert, key).map_err(failed("read CA"))
    }
}

/// Returns the new CA's certificate in PEM format, signed by the old CA. It lets peers that trust
/// only the old CA verify certificates from the new one.
///
/// # Errors
///
/// Fails if a key or certificate cannot be parsed.
pub fn cross_sign(cluster: &str, old: Authority<'_>, new_key: &str) -> Result<String, PkiError> {
    let new_key = KeyPair::from_pem(new_key).map_err(failed("read CA key"))?;
    let certificate = authority_params(cluster)
        .signed_by(&new_key, &old.issuer()?)
        .map_err(failed("sign CA certificate"))?;
    Ok(certificate.pem())
}

/// Generates a node's key and certificate signing request, both in PEM format.
///
/// # Errors
///
/// Fails if the key cannot be generated.
pub fn new_request(hostname: &str) -> Result<(String, String), PkiError> {
    let key = KeyPair::generate().map_err(failed("generate node key"))?;
    let params = CertificateParams::new(vec![hostname.to_owned()])
        .map_err(failed("create certificate request"))?;
    let request = params
        .serialize_request(&key)
        .map_err(failed("create certificate request"))?;

    Ok((
        key.serialize_pem(),
        request
            .pem()
            .map_err(failed("create certificate request"))?,
    ))
}

/// Signs a node's request, using only its key; the name and SANs are those that the cluster
/// approved. Returns the PEM certificate and its serial number in lower-case hex.
///
/// # Errors
///
/// Fails if the request cannot be parsed or does not prove possession of its key.
pub fn sign_node(
    authority: Authority<'_>,
    request: &str,
    hostname: &str,
    sans: &[String],
) -> Result<(String, String), PkiError> {
    let mut request = CertificateSigningRequestParams::from_pem(request)
        .map_err(failed("read certificate request"))?;
    let (params, serial) = node_params(hostname, sans)?;
    request.params = params;
    let certificate = request
        .signed_by(&authority.issuer()?)
        .map_err(failed("sign node certificate"))?;
    Ok((certificate.pem(), serial))
}

/// Issues a new PEM certificate for a node's current key and names, and for `address`.
///
/// # Errors
///
/// Fails if a key or certificate cannot be parsed.
pub fn renew_node(
    authority: Authority<'_>,
    identity: &TlsIdentity,
    hostname: &str,
    address: Option<&str>,
) -> Result<String, PkiError> {
    let mut names = sans(&identity.chain)?;
    names.retain(|name| Some(name.as_str()) != address);
    names.extend(address.map(str::to_owned));

    let key = KeyPair::from_pem(&identity.key).map_err(failed("read node key"))?;
    let (params, _) = node_params(hostname, &names)?;
    let certificate = params
        .signed_by(&key, &authority.issuer()?)
        .map_err(failed("sign node certificate"))?;
    Ok(certificate.pem())
}

fn node_params(hostname: &str, sans: &[String]) -> Result<(CertificateParams, String), PkiError> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, hostname);
    params.subject_alt_names = names(hostname, sans)?;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];

    let serial = random_serial();
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    set_validity(&mut params, CERTIFICATE_LIFETIME);
    Ok((params, hex(&serial)))
}

/// Returns the subject alternative names of the first certificate of a chain.
fn sans(chain: &str) -> Result<Vec<String>, PkiError> {
    let leaf = leaf(chain)?;
    let (_, parsed) = X509Certificate::from_der(&leaf).map_err(failed("read certificate"))?;
    let extension = parsed
        .subject_alternative_name()
        .map_err(failed("read SANs"))?;
    let names = extension
        .iter()
        .flat_map(|names| &names.value.general_names);

    let text = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => match **bytes {
            [a, b, c, d] => Some(IpAddr::from([a, b, c, d]).to_string()),
            _ => {
                let bytes: [u8; 16] = (*bytes).try_into().ok()?;
                Some(IpAddr::from(bytes).to_string())
            }
        },
        _ => None,
    };
    Ok(names.filter_map(text).collect())
}

fn leaf(chain: &str) -> Result<CertificateDer<'static>, PkiError> {
    let mut certificates = certificates(chain)?;
    Ok(certificates.swap_remove(0))
}

/// Returns the validity period of the first certificate of a chain.
///
/// # Errors
///
/// Fails if the certificate cannot be parsed.
pub fn validity(chain: &str) -> Result<(Timestamp, Timestamp), PkiError> {
    let leaf = leaf(chain)?;
    let (_, parsed) = X509Certificate::from_der(&leaf).map_err(failed("read certificate"))?;
    let timestamp = |at: x509_parser::time::ASN1Time| {
        Timestamp(u64::try_from(at.timestamp()).unwrap_or_default() * 1000)
    };
    let validity = parsed.validity();
    Ok((
        timestamp(validity.not_before),
        timestamp(validity.not_after),
    ))
}

fn names(hostname: &str, sans: &[String]) -> Result<Vec<SanType>, PkiError> {
    let mut names: Vec<&str> = vec![hostname];
    names.extend(sans.iter().map(String::as_str));
    names.sort_unstable();
    names.dedup();

    let name = |name: &str| match name.parse() {
        Ok(address) => Ok(SanType::IpAddress(address)),
        Err(_) => name
            .try_into()
            .map(SanType::DnsName)
            .map_err(failed("read SAN")),
    };
    names.into_iter().map(name).collect()
}

/// Generates a random serial number that is positive and has no leading zero byte, which encoders
/// treat inconsistently.
fn random_serial() -> [u8; 16] {
    let mut serial = [0; 16];
    aws_lc_rs::rand::fill(&mut serial).expect("the OS random number generator works");
    serial[0] = (serial[0] & 0x7f) | 0x40;
    serial
}

fn set_validity(params: &mut CertificateParams, lifetime: Duration) {
    let now = SystemTime::now();
    params.not_before = (now - CLOCK_SKEW).into();
    params.not_after = (now + lifetime).into();
}

/// Parses the certificates in a PEM text.
///
/// # Errors
///
/// Fails if a certificate cannot be parsed or there is none.
pub fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, PkiError> {
    let pem = with_line_breaks(pem);
    let found = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(failed("read certificate"))?;
    if found.is_empty() {
        return Err(PkiError {
            what: "read certificate",
            reason: "no certificate found".into(),
        });
    }
    Ok(found)
}

/// Separates blocks that share a line, as after `cat` of a file without a final newline.
fn with_line_breaks(pem: &str) -> String {
    pem.replace("----------BEGIN ", "-----\n-----BEGIN ")
}

/// Returns the issuer of the first certificate of a chain, if the chain lacks its certificate.
pub fn missing_issuer(pem: &str) -> Option<String> {
    let chain = certificates(pem).ok()?;
    let parsed: Vec<X509Certificate<'_>> = chain
        .iter()
        .filter_map(|der| X509Certificate::from_der(der).ok())
        .map(|(_, certificate)| certificate)
        .collect();

    let issuer = parsed.first()?.issuer();
    let is_present = parsed
        .iter()
        .any(|certificate| certificate.subject().as_raw() == issuer.as_raw());
    (!is_present).then(|| issuer.to_string())
}

/// Splits a PEM text into its certificates, without parsing them.
pub fn split(pem: &str) -> Vec<String> {
    let starts: Vec<usize> = pem
        .match_indices(HEADER)
        .map(|(at, _)| at)
        .chain([pem.len()])
        .collect();
    let blocks = starts
        .windows(2)
        .map(|ends| pem[ends[0]..ends[1]].to_owned());
    blocks.collect()
}

/// Parses the private key in a PEM text.
///
/// # Errors
///
/// Fails if the key cannot be parsed.
pub fn private_key(pem: &str) -> Result<PrivateKeyDer<'static>, PkiError> {
    let pem = zeroize::Zeroizing::new(with_line_breaks(pem));
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(failed("read private key"))
}

/// Returns a certificate's serial number in lower-case hex, or `None` if it cannot be parsed.
pub fn serial(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(hex(parsed.raw_serial()))
}

/// Returns the hex SHA-256 of a certificate's public key, as used in join tokens.
pub fn public_key_hash(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(hex(digest::digest(
        &digest::SHA256,
        parsed.public_key().raw,
    )
    .as_ref()))
}

/// Returns the hash of the public key of a chain's last certificate, and that certificate in PEM
/// format.
///
/// # Errors
///
/// Fails if the chain cannot be parsed.
pub fn authority(chain: &str) -> Result<(String, String), PkiError> {
    let certificates = certificates(chain)?;
    let last = certificates
        .last()
        .expect("a parsed chain has a certificate");
    let hash = public_key_hash(last).ok_or_else(|| PkiError {
        what: "read certificate",
        reason: "not X.509".to_owned(),
    })?;

    // PEM blocks are in chain order, so the last certificate starts at the last header.
    let begin = chain.rfind(HEADER).unwrap_or(0);
    Ok((hash, chain[begin..].to_owned()))
}
