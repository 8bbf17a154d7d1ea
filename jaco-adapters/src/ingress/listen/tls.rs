//! TLS 1.2 and 1.3 for clients, with the certificate chosen by server name from the current table.

use std::fmt;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use rustls::crypto::aws_lc_rs::{self, cipher_suite};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ServerConfig, SupportedCipherSuite, version};

use crate::ingress::http2;
use crate::ingress::table::Table;

const HTTP_11: &[u8] = b"http/1.1";

/// Cipher suites in order of preference. AES-128 is first because it is secure enough and most CPUs
/// accelerate its hash (SHA-256) but not that of AES-256, which saves an eighth of the handshake
/// time.
const SUITES: [SupportedCipherSuite; 9] = [
    cipher_suite::TLS13_AES_128_GCM_SHA256,
    cipher_suite::TLS13_AES_256_GCM_SHA384,
    cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    cipher_suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    cipher_suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    cipher_suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
    cipher_suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
];

/// Builds the TLS configuration that all workers share.
///
/// # Errors
///
/// Fails if rustls rejects the configuration, which would be a bug.
pub(crate) fn config(table: Arc<ArcSwap<Table>>) -> Result<Arc<ServerConfig>, rustls::Error> {
    let mut provider = aws_lc_rs::default_provider();
    provider.cipher_suites = SUITES.to_vec();
    let provider = Arc::new(provider);
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&version::TLS13, &version::TLS12])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SniResolver {
            table,
            fallback: OnceLock::new(),
        }));
    config.alpn_protocols = vec![http2::ALPN.to_vec(), HTTP_11.to_vec()];
    config.ignore_client_order = true;
    config.ticketer = aws_lc_rs::Ticketer::new()?;
    Ok(Arc::new(config))
}

/// A resolver that selects the certificate by the server name in the ClientHello.
struct SniResolver {
    table: Arc<ArcSwap<Table>>,
    /// The certificate for clients without a server name, such as load balancers, and for a CA.
    fallback: OnceLock<Option<Arc<CertifiedKey>>>,
}

impl fmt::Debug for SniResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SniResolver")
    }
}

impl ResolvesServerCert for SniResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let table = self.table.load();
        let fallback = || self.fallback.get_or_init(self_signed).clone();

        match hello.server_name() {
            Some(name) => table
                .certificate(name)
                .cloned()
                .or_else(|| table.in_validation.contains(name).then(fallback)?),
            None => table.address_certificate().cloned().or_else(fallback),
        }
    }
}

/// Creates a certificate that names no domain, so that a scan of addresses reveals none.
fn self_signed() -> Option<Arc<CertifiedKey>> {
    let key = rcgen::KeyPair::generate().ok()?;
    let mut params = rcgen::CertificateParams::new(["jaco.invalid".to_owned()]).ok()?;
    let subject = &mut params.distinguished_name;
    subject.push(rcgen::DnType::CommonName, "JACO default certificate");
    let certificate = params.self_signed(&key).ok()?;

    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    let key = aws_lc_rs::sign::any_supported_type(&key.into()).ok()?;
    let chain = vec![certificate.der().clone()];
    Some(Arc::new(CertifiedKey::new(chain, key)))
}
