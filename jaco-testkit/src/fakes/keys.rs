//! Keys and certificates without cryptography.

use std::time::Duration;

use jaco_core::hash::sha256_hex;
use jaco_core::ports::node_pki::{CertifiedKey, SuccessorCa};
use jaco_core::ports::{Keyring, NodePki, PkiError, SealError, Sealer};
use jaco_core::time::Timestamp;
use parking_lot::Mutex;

/// A sealer that prefixes each record with its key and name.
pub struct FakeKeyring(Mutex<Vec<[u8; 32]>>);

impl FakeKeyring {
    /// Creates a keyring with one key.
    pub fn new(key: [u8; 32]) -> Self {
        Self(Mutex::new(vec![key]))
    }
}

impl Sealer for FakeKeyring {
    fn seal(&self, name: &str, plain: &[u8]) -> Vec<u8> {
        [&self.0.lock()[0][..], name.as_bytes(), plain].concat()
    }

    fn open(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>, SealError> {
        let open = |key: &[u8; 32]| sealed.strip_prefix(key)?.strip_prefix(name.as_bytes());
        let plain = self.0.lock().iter().find_map(open);
        plain.map(<[u8]>::to_vec).ok_or_else(|| SealError {
            name: name.to_owned(),
        })
    }
}

impl Keyring for FakeKeyring {
    fn use_keys(&self, newest: &[u8; 32], others: &[[u8; 32]]) {
        *self.0.lock() = [&[*newest], others].concat();
    }

    fn reseal(&self, name: &str, sealed: &[u8]) -> Result<Option<Vec<u8>>, SealError> {
        let again = self.seal(name, &self.open(name, sealed)?);
        Ok((again != sealed).then_some(again))
    }
}

/// Certificates that are one line of text each and never expire.
#[derive(Default)]
pub struct FakePki {
    /// The CAs and the chain that were last installed.
    pub installed: Mutex<(String, String)>,
}

impl NodePki for FakePki {
    fn split(&self, chain: &str) -> Vec<String> {
        chain.split_inclusive('\n').map(str::to_owned).collect()
    }

    fn validity(&self, _: &str) -> Result<(Timestamp, Timestamp), PkiError> {
        // A longer life would be a reason to renew them.
        let start = Timestamp(u64::MAX / 2);
        Ok((start, start + Duration::from_secs(30 * 86_400)))
    }

    fn new_ca(&self, _: &str, current: CertifiedKey<'_>) -> Result<SuccessorCa, PkiError> {
        let name = sha256_hex(current.cert.as_bytes());
        Ok(SuccessorCa {
            cert: format!("{name}\n"),
            cross: format!("{name} by {}", current.cert),
            key: name.into(),
        })
    }

    fn renew(
        &self,
        ca: CertifiedKey<'_>,
        _: CertifiedKey<'_>,
        hostname: &str,
        _: Option<&str>,
    ) -> Result<String, PkiError> {
        Ok(format!("{hostname} by {}", ca.cert))
    }

    fn install(&self, cas: &str, node: CertifiedKey<'_>) -> Result<(), PkiError> {
        *self.installed.lock() = (cas.to_owned(), node.cert.to_owned());
        Ok(())
    }
}
