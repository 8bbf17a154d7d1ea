//! Keys, certificates and encrypted archives.

use std::sync::Arc;

use jaco_adapters::acme;
use jaco_adapters::seal::{self, AesSealer};
use jaco_adapters::transport::pki::{self, Authority};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ingress::certs::Leaf;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::node_pki::CertifiedKey;
use jaco_core::ports::{Keyring, Sealer};
use jaco_daemon::ports::{Cryptography, DecryptedArchive, OwnerCheck};

/// Creates a sealer that encrypts with the newest state key and decrypts with any of them.
/// `state_keys` must not be empty.
pub(in crate::daemon) fn sealer(state_keys: &[[u8; 32]]) -> AesSealer {
    let sealer = AesSealer::new(&state_keys[0]);
    sealer.use_keys(&state_keys[0], &state_keys[1..]);
    sealer
}

pub(in crate::daemon) struct SystemCryptography;

impl Cryptography for SystemCryptography {
    fn keyring(&self, state_keys: &[[u8; 32]]) -> Arc<dyn Keyring> {
        Arc::new(sealer(state_keys))
    }

    fn new_authority(&self, cluster: &str) -> Result<(String, String), Error> {
        pki::new_authority(cluster).map_err(Error::internal)
    }

    fn new_request(&self, hostname: &str) -> Result<(String, String), Error> {
        pki::new_request(hostname).map_err(Error::internal)
    }

    fn sign_node(
        &self,
        CertifiedKey { cert, key }: CertifiedKey<'_>,
        request: &str,
        hostname: &str,
        sans: &[String],
    ) -> Result<(String, String), Error> {
        pki::sign_node(Authority { cert, key }, request, hostname, sans).map_err(|error| {
            Error::new(ErrorCode::ValidationFailed, error.to_string()).with("field", "csr")
        })
    }

    fn key_hash(&self, chain: &str) -> Result<String, Error> {
        let certificates = pki::certificates(chain).map_err(Error::internal)?;
        let hash = certificates.first().and_then(pki::public_key_hash);
        hash.ok_or_else(|| Error::internal("the certificate has no public key"))
    }

    fn authority_of(&self, chain: &str) -> Result<(String, String), Error> {
        pki::authority(chain).map_err(|error| {
            Error::new(
                ErrorCode::TlsUntrusted,
                format!("cannot parse the CA certificate: {error}"),
            )
        })
    }

    fn read_certificate(&self, chain: &str, key: &str) -> Result<(String, Leaf), Error> {
        Ok(acme::read_certificate(chain, key)?)
    }

    fn seal_archive(
        &self,
        sealer: &dyn Sealer,
        owner: &str,
        archive: Box<dyn Archive>,
    ) -> Box<dyn Archive> {
        seal::archive::seal(sealer, owner, archive)
    }

    fn open_archive(
        &self,
        sealer: Arc<dyn Sealer>,
        may_open: OwnerCheck,
        archive: Box<dyn Archive>,
    ) -> DecryptedArchive {
        let (archive, status) = seal::archive::open(sealer, may_open, archive);
        (archive, Box::new(move || status.check()))
    }
}
