//! Compresses and encrypts blobs and files.

use std::cell::RefCell;

use aes256ctr_poly1305aes::Aes256CtrPoly1305Aes;
use aes256ctr_poly1305aes::aead::AeadInPlace;
use serde::Serialize;
use serde::de::DeserializeOwned;
use zstd::bulk::{Compressor, Decompressor};

use super::id::Id;
use super::to_json;

const NONCE_BYTES: usize = 16;
const TAG_BYTES: usize = 16;
/// The bytes that encryption adds.
pub(crate) const OVERHEAD: u32 = (NONCE_BYTES + TAG_BYTES) as u32;
/// The first byte of a file whose JSON is compressed.
const COMPRESSED_FILE: u8 = 2;

thread_local! {
    static COMPRESSOR: RefCell<Compressor<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// The keys of AES-256-CTR (32 bytes) and of Poly1305-AES (`k` and `r`, 16 bytes each).
pub(crate) struct Key(pub(super) [u8; 64]);

impl Key {
    /// Derives a repository's key from the password. That is a random value, so the slow
    /// derivation with which restic opens the same key is not needed here.
    pub(crate) fn derive(password: &str) -> Self {
        let part = |name: &str| Id::of(format!("jaco {name} {password}").as_bytes()).0;

        let mut key = [0; 64];
        key[..32].copy_from_slice(&part("encrypt"));
        key[32..].copy_from_slice(&part("mac"));
        Self(key)
    }

    pub(crate) fn encrypt(&self, plain: &[u8]) -> Vec<u8> {
        let nonce: [u8; NONCE_BYTES] = random();
        let mut sealed = Vec::with_capacity(plain.len() + OVERHEAD as usize);
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(plain);

        let cipher = self.cipher();
        let tag = cipher.encrypt_in_place_detached(&nonce.into(), &[], &mut sealed[NONCE_BYTES..]);
        sealed.extend_from_slice(&tag.expect("the data is shorter than the cipher's limit"));
        sealed
    }

    /// Returns the plain text, or `None` if the data is damaged or has another key.
    pub(crate) fn decrypt(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk::<NONCE_BYTES>()?;
        let (encrypted, tag) = rest.split_last_chunk::<TAG_BYTES>()?;

        let mut plain = encrypted.to_vec();
        let cipher = self.cipher();
        let checked = cipher.decrypt_in_place_detached(nonce.into(), &[], &mut plain, tag.into());
        checked.is_ok().then_some(plain)
    }

    /// Encodes an index file or a snapshot.
    pub(crate) fn encode_file(&self, contents: &impl Serialize) -> Vec<u8> {
        let mut plain = vec![COMPRESSED_FILE];
        plain.extend(compress(&to_json(contents)));
        self.encrypt(&plain)
    }

    /// Decodes an index file, a snapshot or the configuration.
    pub(crate) fn decode_file<T: DeserializeOwned>(&self, sealed: &[u8]) -> Option<T> {
        let plain = self.decrypt(sealed)?;
        let json = match plain.split_first()? {
            (&COMPRESSED_FILE, compressed) => zstd::decode_all(compressed).ok()?,
            _ => plain,
        };
        serde_json::from_slice(&json).ok()
    }

    fn cipher(&self) -> Aes256CtrPoly1305Aes {
        Aes256CtrPoly1305Aes::new((&self.0[..]).into())
    }
}

pub(crate) fn random<const BYTES: usize>() -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    aws_lc_rs::rand::fill(&mut bytes).expect("the kernel provides random bytes");
    bytes
}

pub(super) fn compress(plain: &[u8]) -> Vec<u8> {
    let compressed = COMPRESSOR.with_borrow_mut(|compressor| compressor.compress(plain));
    compressed.expect("the buffer has room for the worst case")
}

pub(super) fn decompress(compressed: &[u8], length: usize) -> Option<Vec<u8>> {
    let plain = DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(compressed, length));
    plain.ok().filter(|plain| plain.len() == length)
}
