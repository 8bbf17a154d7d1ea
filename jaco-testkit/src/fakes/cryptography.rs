//! Certificates that are one line of text each, as in [`super::FakePki`], and plain archives.

use std::sync::Arc;

use jaco_core::error::Error;
use jaco_core::hash::sha256_hex;
use jaco_core::ingress::certs::Leaf;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::node_pki::CertifiedKey;
use jaco_core::ports::{Keyring, Sealer};
use jaco_daemon::ports::{Cryptography, DecryptedArchive, OwnerCheck};

use super::absent::UNSUPPORTED;
use super::keys::FakeKeyring;

pub(super) struct FakeCryptography;

impl Cryptography for FakeCryptography {
    fn keyring(&self, state_keys: &[[u8; 32]]) -> Arc<dyn Keyring> {
        let keyring = FakeKeyring::new(state_keys[0]);
        keyring.use_keys(&state_keys[0], &state_keys[1..]);
        Arc::new(keyring)
    }

    fn new_authority(&self, cluster: &str) -> Result<(String, String), Error> {
        Ok((format!("{cluster}\n"), format!("key of {cluster}")))
    }

    fn new_request(&self, hostname: &str) -> Result<(String, String), Error> {
        Ok((format!("key of {hostname}"), hostname.to_owned()))
    }

    fn sign_node(
        &self,
        ca: CertifiedKey<'_>,
        _: &str,
        hostname: &str,
        _: &[String],
    ) -> Result<(String, String), Error> {
        Ok((format!("{hostname} by {}", ca.cert), hostname.to_owned()))
    }

    fn key_hash(&self, chain: &str) -> Result<String, Error> {
        let subject = chain.split_whitespace().next().unwrap_or_default();
        Ok(sha256_hex(subject.as_bytes()))
    }

    fn authority_of(&self, chain: &str) -> Result<(String, String), Error> {
        let authority = chain.split_inclusive('\n').next_back().unwrap_or_default();
        Ok((self.key_hash(authority)?, authority.to_owned()))
    }

    fn read_certificate(&self, _: &str, _: &str) -> Result<(String, Leaf), Error> {
        Err(Error::internal(UNSUPPORTED))
    }

    fn seal_archive(&self, _: &dyn Sealer, _: &str, archive: Box<dyn Archive>) -> Box<dyn Archive> {
        archive
    }

    fn open_archive(
        &self,
        _: Arc<dyn Sealer>,
        _: OwnerCheck,
        archive: Box<dyn Archive>,
    ) -> DecryptedArchive {
        (archive, Box::new(|| Ok(())))
    }
}
