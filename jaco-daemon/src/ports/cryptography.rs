//! The port for keys, certificates and encrypted archives. Certificates and their keys are PEM.

use std::sync::Arc;

use jaco_core::error::Error;
use jaco_core::ingress::certs::Leaf;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::node_pki::CertifiedKey;
use jaco_core::ports::{Keyring, Sealer};

/// A predicate on the name of the deployment that an archive belongs to.
pub type OwnerCheck = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// An archive, and a function that fails if it could not be decrypted so far.
pub type DecryptedArchive = (
    Box<dyn Archive>,
    Box<dyn FnOnce() -> Result<(), Error> + Send>,
);

/// The cryptography that needs no membership.
pub trait Cryptography: Send + Sync + 'static {
    /// Creates a keyring that encrypts with the first key and decrypts with any. There is at least
    /// one key.
    fn keyring(&self, state_keys: &[[u8; 32]]) -> Arc<dyn Keyring>;

    /// Creates a CA and returns its certificate and key.
    fn new_authority(&self, cluster: &str) -> Result<(String, String), Error>;

    /// Generates a node key and returns it with a certificate signing request.
    fn new_request(&self, hostname: &str) -> Result<(String, String), Error>;

    /// Signs a request and returns the certificate and its serial number. Returns
    /// `validation_failed` if the request is malformed.
    fn sign_node(
        &self,
        ca: CertifiedKey<'_>,
        request: &str,
        hostname: &str,
        sans: &[String],
    ) -> Result<(String, String), Error>;

    /// Returns the hex SHA-256 of the public key of a chain's first certificate.
    fn key_hash(&self, chain: &str) -> Result<String, Error>;

    /// Returns the same hash for a chain's last certificate, and that certificate.
    fn authority_of(&self, chain: &str) -> Result<(String, String), Error>;

    /// Checks an imported certificate against its key, and returns the chain to store and its leaf.
    fn read_certificate(&self, chain: &str, key: &str) -> Result<(String, Leaf), Error>;

    /// Compresses and encrypts an archive that belongs to the deployment `owner`.
    fn seal_archive(
        &self,
        sealer: &dyn Sealer,
        owner: &str,
        archive: Box<dyn Archive>,
    ) -> Box<dyn Archive>;

    /// Decrypts an archive if it is encrypted, and passes it through otherwise.
    fn open_archive(
        &self,
        sealer: Arc<dyn Sealer>,
        may_open: OwnerCheck,
        archive: Box<dyn Archive>,
    ) -> DecryptedArchive;
}
