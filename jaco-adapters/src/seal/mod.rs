//! Encrypts records at rest with AES-256-GCM. See `docs/operations/security.md`.
//!
//! Each record has its own data key, wrapped by the state key. Both layers are bound to the
//! record's name. Layout: nonce (12), wrapped data key (32 + 16), nonce (12), ciphertext.

pub mod archive;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::rand;
use jaco_core::ports::{Keyring, SealError, Sealer};
use parking_lot::RwLock;
use zeroize::Zeroizing;

/// Length of a key, in bytes.
pub const KEY_LEN: usize = 32;
const TAG_LEN: usize = 16;
const WRAPPED_LEN: usize = NONCE_LEN + KEY_LEN + TAG_LEN;

/// A sealer that encrypts with a state key held in memory. During a rotation, it also decrypts with
/// the other keys.
pub struct AesSealer {
    /// The keys, newest first. Never empty.
    state_keys: RwLock<Vec<LessSafeKey>>,
}

impl AesSealer {
    /// Creates a sealer with a single state key.
    pub fn new(state_key: &[u8; KEY_LEN]) -> Self {
        Self {
            state_keys: RwLock::new(vec![key(state_key)]),
        }
    }

    fn with_keys<T>(&self, work: impl FnOnce(&[LessSafeKey]) -> T) -> T {
        work(&self.state_keys.read())
    }
}

impl Keyring for AesSealer {
    fn use_keys(&self, newest: &[u8; KEY_LEN], others: &[[u8; KEY_LEN]]) {
        let keys = std::iter::once(newest).chain(others).map(key).collect();
        *self.state_keys.write() = keys;
    }

    fn reseal(&self, name: &str, sealed: &[u8]) -> Result<Option<Vec<u8>>, SealError> {
        if self
            .with_keys(|keys| open(&keys[..1], name, sealed))
            .is_ok()
        {
            return Ok(None);
        }
        let plain = Zeroizing::new(self.open(name, sealed)?);
        Ok(Some(self.seal(name, &plain)))
    }
}

impl Sealer for AesSealer {
    fn seal(&self, name: &str, plain: &[u8]) -> Vec<u8> {
        let mut data_key = Zeroizing::new([0; KEY_LEN]);
        rand::fill(&mut *data_key).expect("the OS random number generator works");
        let mut sealed = self.with_keys(|keys| encrypt(&keys[0], name, &*data_key));
        sealed.extend(encrypt(&key(&data_key), name, plain));
        sealed
    }

    fn open(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>, SealError> {
        self.with_keys(|keys| open(keys, name, sealed))
    }
}

/// Decrypts a record with the first state key that unwraps its data key.
fn open(state_keys: &[LessSafeKey], name: &str, sealed: &[u8]) -> Result<Vec<u8>, SealError> {
    let refused = || SealError {
        name: name.to_owned(),
    };
    let (wrapped, body) = sealed.split_at_checked(WRAPPED_LEN).ok_or_else(refused)?;
    let mut data_keys = state_keys
        .iter()
        .filter_map(|it| decrypt(it, name, wrapped));
    let data_key = Zeroizing::new(data_keys.next().ok_or_else(refused)?);
    let data_key: &[u8; KEY_LEN] = data_key.as_slice().try_into().map_err(|_| refused())?;
    decrypt(&key(data_key), name, body).ok_or_else(refused)
}

fn key(bytes: &[u8; KEY_LEN]) -> LessSafeKey {
    let unbound = UnboundKey::new(&AES_256_GCM, bytes).expect("a 32-byte key is valid for AES-256");
    LessSafeKey::new(unbound)
}

fn encrypt(key: &LessSafeKey, name: &str, plain: &[u8]) -> Vec<u8> {
    let mut nonce = [0; NONCE_LEN];
    rand::fill(&mut nonce).expect("the OS random number generator works");
    let mut out = Vec::with_capacity(NONCE_LEN + plain.len() + TAG_LEN);
    out.extend_from_slice(&nonce);
    let mut body = plain.to_vec();
    key.seal_in_place_append_tag(
        Nonce::assume_unique_for_key(nonce),
        Aad::from(name.as_bytes()),
        &mut body,
    )
    .expect("a record is shorter than 64 GiB");
    out.append(&mut body);
    out
}

fn decrypt(key: &LessSafeKey, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, body) = sealed.split_at_checked(NONCE_LEN)?;
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    let mut body = body.to_vec();
    let plain = key
        .open_in_place(nonce, Aad::from(name.as_bytes()), &mut body)
        .ok()?
        .len();
    body.truncate(plain);
    Some(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decryption_requires_intact_record_name_and_key() {
        let sealer = AesSealer::new(&[7; KEY_LEN]);
        let sealed = sealer.seal("log/1", b"secret");
        assert_ne!(sealed, sealer.seal("log/1", b"secret"));
        assert_eq!(sealer.open("log/1", &sealed).unwrap(), b"secret");
        assert!(sealer.open("log/2", &sealed).is_err());
        assert!(
            AesSealer::new(&[8; KEY_LEN])
                .open("log/1", &sealed)
                .is_err()
        );
        for i in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[i] ^= 1;
            assert!(sealer.open("log/1", &changed).is_err(), "byte {i}");
            assert!(
                sealer.open("log/1", &sealed[..i]).is_err(),
                "truncated at {i}"
            );
        }
    }

    #[test]
    fn newest_key_encrypts_and_older_keys_decrypt() {
        let sealer = AesSealer::new(&[7; KEY_LEN]);
        let old = sealer.seal("log/1", b"secret");
        sealer.use_keys(&[8; KEY_LEN], &[[7; KEY_LEN]]);
        assert_eq!(sealer.open("log/1", &old).unwrap(), b"secret");
        let new = sealer.reseal("log/1", &old).unwrap().unwrap();
        assert_eq!(sealer.reseal("log/1", &new).unwrap(), None);
        assert!(AesSealer::new(&[7; KEY_LEN]).open("log/1", &new).is_err());
        sealer.use_keys(&[8; KEY_LEN], &[]);
        assert!(sealer.open("log/1", &old).is_err());
        assert_eq!(sealer.open("log/1", &new).unwrap(), b"secret");
    }
}
