//! TLS for the cluster: version 1.3, the cluster's CA as the only root, mutual authentication
//! between daemons, and rejection of removed members. Sessions are never resumed, since a resumed
//! handshake would skip these checks. See `docs/operations/security.md`.

use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, RootCertStore,
    ServerConfig, SignatureScheme, version,
};

use super::pki::{self, PkiError, TlsIdentity};

const H2: &[u8] = b"h2";

/// A predicate that returns true if a certificate from the CA must be rejected. It receives the
/// hash of the public key and the serial number, both in lower-case hex.
pub type Refused = Arc<dyn Fn(&str, &str) -> bool + Send + Sync>;

/// A member's server and client TLS configurations. They can be replaced at any time, and each new
/// connection uses the current ones.
#[derive(Clone)]
pub struct MemberTls {
    /// Configuration of the API listener.
    pub api: Arc<ArcSwap<ServerConfig>>,
    /// Configuration of the listener for other members.
    pub members: Arc<ArcSwap<ServerConfig>>,
    /// Configuration for connecting to other members.
    pub client: Arc<ArcSwap<ClientConfig>>,
    refused: Refused,
}

impl MemberTls {
    /// Creates configurations that trust the PEM certificates in `cas` and present `identity`.
    ///
    /// # Errors
    ///
    /// Fails if a certificate or the key cannot be parsed, or if they do not match.
    pub fn new(cas: &str, identity: &TlsIdentity, refused: Refused) -> Result<Self, TlsError> {
        Ok(Self {
            api: Arc::new(api_server(identity)?.into()),
            members: Arc::new(member_server(cas, identity, Arc::clone(&refused))?.into()),
            client: Arc::new(member_client(cas, identity, Arc::clone(&refused))?.into()),
            refused,
        })
    }

    /// Replaces the trusted CAs and the identity. On failure, nothing changes.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`MemberTls::new`].
    pub fn replace(&self, cas: &str, identity: &TlsIdentity) -> Result<(), TlsError> {
        let api = api_server(identity)?;
        let members = member_server(cas, identity, Arc::clone(&self.refused))?;
        let client = member_client(cas, identity, Arc::clone(&self.refused))?;
        self.api.store(api);
        self.members.store(members);
        self.client.store(client);
        Ok(())
    }
}

/// An error in building a TLS configuration.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error("cannot build TLS configuration: {0}")]
    Config(String),
}

fn config<E: std::fmt::Display>(error: E) -> TlsError {
    TlsError::Config(error.to_string())
}

/// Returns the crypto provider that every configuration uses.
fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

fn roots(ca: &str) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in pki::certificates(ca)? {
        roots.add(certificate).map_err(config)?;
    }
    Ok(Arc::new(roots))
}

/// Builds the API listener's configuration, which presents the node's certificate and requests
/// none.
///
/// # Errors
///
/// Fails if the certificate or the key cannot be parsed, or if they do not match.
pub fn api_server(identity: &TlsIdentity) -> Result<Arc<ServerConfig>, TlsError> {
    server(WebPkiClientVerifier::no_client_auth(), identity)
}

fn server(
    client_verifier: Arc<dyn ClientCertVerifier>,
    identity: &TlsIdentity,
) -> Result<Arc<ServerConfig>, TlsError> {
    let mut server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])
        .map_err(config)?
        .with_client_cert_verifier(client_verifier)
        .with_single_cert(
            pki::certificates(&identity.chain)?,
            pki::private_key(&identity.key)?,
        )
        .map_err(config)?;

    server.alpn_protocols = vec![H2.to_vec()];
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(Arc::new(server))
}

/// Builds the raft listener's configuration, which accepts only client certificates that the CA
/// signed and `refused` does not reject.
///
/// # Errors
///
/// Fails if a certificate or the key cannot be parsed, or if they do not match.
pub fn member_server(
    ca: &str,
    identity: &TlsIdentity,
    refused: Refused,
) -> Result<Arc<ServerConfig>, TlsError> {
    let inner = WebPkiClientVerifier::builder_with_provider(roots(ca)?, provider())
        .build()
        .map_err(config)?;
    server(Arc::new(MemberVerifier { inner, refused }), identity)
}

/// Builds the configuration for connecting to a member's raft listener.
///
/// # Errors
///
/// Fails if a certificate or the key cannot be parsed, or if they do not match.
pub fn member_client(
    ca: &str,
    identity: &TlsIdentity,
    refused: Refused,
) -> Result<Arc<ClientConfig>, TlsError> {
    let inner = WebPkiServerVerifier::builder_with_provider(roots(ca)?, provider())
        .build()
        .map_err(config)?;
    let client = client_builder(Arc::new(MemberVerifier { inner, refused }))?
        .with_client_auth_cert(
            pki::certificates(&identity.chain)?,
            pki::private_key(&identity.key)?,
        )
        .map_err(config)?;
    Ok(http2_only(client))
}

/// Builds the CLI's configuration, which verifies the server against the cluster's CA.
///
/// # Errors
///
/// Fails if the CA certificate cannot be parsed.
pub fn api_client(ca: &str) -> Result<Arc<ClientConfig>, TlsError> {
    api_client_of(roots(ca)?)
}

/// Builds a CLI configuration that verifies the server against the system's trusted CAs.
///
/// # Errors
///
/// Fails if the system has no trusted CAs.
pub fn api_client_of_host() -> Result<Arc<ClientConfig>, TlsError> {
    api_client_of(Arc::new(roots_of_host()))
}

/// Builds the configuration for the domain of `jaco api expose`, which trusts `ca` or else the
/// system's CAs. It also allows TLS 1.2, since many balancers offer nothing newer.
pub(crate) fn exposed_client(ca: Option<&str>) -> Result<Arc<ClientConfig>, TlsError> {
    let roots = ca.map_or_else(|| Ok(Arc::new(roots_of_host())), roots)?;
    let mut client = web_client(roots);

    // A proxy without HTTP/2 would otherwise abort the handshake, and hide the actual error.
    client.alpn_protocols = vec![H2.to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(client))
}

/// Returns the CAs that this host trusts.
#[doc(hidden)]
pub fn roots_of_host() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    #[cfg(not(target_os = "macos"))]
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    // Reading the keychain would require Apple's SDK at link time (ADR 0021).
    #[cfg(target_os = "macos")]
    {
        let file = std::env::var_os("SSL_CERT_FILE").unwrap_or("/etc/ssl/cert.pem".into());
        let pem = std::fs::read_to_string(file).unwrap_or_default();
        roots.add_parsable_certificates(pki::certificates(&pem).unwrap_or_default());
    }
    roots
}

fn api_client_of(roots: Arc<RootCertStore>) -> Result<Arc<ClientConfig>, TlsError> {
    let inner = WebPkiServerVerifier::builder_with_provider(roots, provider())
        .build()
        .map_err(config)?;
    let client = client_builder(inner)?.with_no_client_auth();
    Ok(http2_only(client))
}

/// Builds the configuration for a joining host, which has only the hash of the CA's public key. The
/// peer's chain must contain a CA with that key, be signed by it and match the dialled host. No
/// secret is sent before that is verified.
///
/// # Errors
///
/// Fails if rustls rejects the configuration.
pub fn joining_client(ca_hash: &str) -> Result<Arc<ClientConfig>, TlsError> {
    let verifier = PinnedAuthority {
        ca_hash: ca_hash.to_owned(),
    };
    let client = client_builder(Arc::new(verifier))?.with_no_client_auth();
    Ok(http2_only(client))
}

/// Builds a client configuration for servers outside the cluster, which trusts `roots`.
pub fn web_client(roots: Arc<RootCertStore>) -> ClientConfig {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(rustls::ALL_VERSIONS)
        .expect("the provider has suites for both versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

fn client_builder(
    verifier: Arc<dyn ServerCertVerifier>,
) -> Result<rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>, TlsError> {
    Ok(ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])
        .map_err(config)?
        .dangerous()
        .with_custom_certificate_verifier(verifier))
}

fn http2_only(mut client: ClientConfig) -> Arc<ClientConfig> {
    client.alpn_protocols = vec![H2.to_vec()];
    client.resumption = Resumption::disabled();
    Arc::new(client)
}

fn refuse_untrusted(
    certificate: &CertificateDer<'_>,
    refused: &Refused,
) -> Result<(), rustls::Error> {
    let serial = pki::serial(certificate).ok_or(CertificateError::BadEncoding)?;
    let key = pki::public_key_hash(certificate).ok_or(CertificateError::BadEncoding)?;
    if refused(&key, &serial) {
        Err(CertificateError::Revoked.into())
    } else {
        Ok(())
    }
}

/// Implements the signature checks, which are the same for all of our verifiers.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            let algorithms = provider().signature_verification_algorithms;
            rustls::crypto::verify_tls12_signature(message, certificate, signature, &algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            let algorithms = provider().signature_verification_algorithms;
            rustls::crypto::verify_tls13_signature(message, certificate, signature, &algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            let algorithms = provider().signature_verification_algorithms;
            algorithms.supported_schemes()
        }
    };
}

/// A verifier that also rejects certificates that the CA signed but that have been revoked.
struct MemberVerifier<V> {
    inner: V,
    refused: Refused,
}

impl<V> std::fmt::Debug for MemberVerifier<V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MemberVerifier")
    }
}

impl ServerCertVerifier for MemberVerifier<Arc<WebPkiServerVerifier>> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        refuse_untrusted(end_entity, &self.refused)?;
        self.inner
            .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    verify_signatures!();
}

impl ClientCertVerifier for MemberVerifier<Arc<dyn ClientCertVerifier>> {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        refuse_untrusted(end_entity, &self.refused)?;
        self.inner
            .verify_client_cert(end_entity, intermediates, now)
    }

    verify_signatures!();
}

#[derive(Debug)]
struct PinnedAuthority {
    ca_hash: String,
}

impl PinnedAuthority {
    /// Returns a verifier whose only root is the certificate in `chain` with the pinned key.
    fn pinned(
        &self,
        chain: &[CertificateDer<'_>],
    ) -> Result<Arc<WebPkiServerVerifier>, rustls::Error> {
        let pinned = |certificate: &&CertificateDer<'_>| {
            pki::public_key_hash(certificate).as_deref() == Some(self.ca_hash.as_str())
        };
        let authority = chain
            .iter()
            .find(pinned)
            .ok_or(CertificateError::UnknownIssuer)?;

        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider())
            .build()
            .map_err(|error| rustls::Error::General(error.to_string()))
    }
}

impl ServerCertVerifier for PinnedAuthority {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verifier = self.pinned(intermediates)?;
        verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    verify_signatures!();
}
