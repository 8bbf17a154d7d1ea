//! The configuration of a repository, and the key file with which restic opens it.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::chunker::{CUT_DISTANCE, Chunker, MAX_CHUNK, MIN_CHUNK};
use super::crypto::{Key, random};
use super::id::Id;
use super::polynomial::{DEGREE, random_irreducible};
use super::{base64_bytes, to_json};

/// The size from which a pack is complete, in bytes.
pub(crate) const PACK_BYTES: usize = 8 << 20;

/// The parameters of scrypt. They are low, since the password is a random value.
const SCRYPT_LOG_N: u8 = 13;
const SCRYPT_R: u32 = 8;
const SCRYPT_P: u32 = 1;

/// The part of the configuration that differs between repositories.
#[derive(Deserialize)]
pub(crate) struct Config {
    chunker_polynomial: String,
}

impl Config {
    pub(crate) fn generate() -> Self {
        Self {
            chunker_polynomial: format!("{:x}", random_irreducible()),
        }
    }

    /// Returns the file of a new repository. restic ignores the sizes, which are for rustic.
    pub(crate) fn encode(&self, key: &Key) -> Vec<u8> {
        key.encrypt(&to_json(&json!({
            "version": 2,
            "id": Id(random()),
            "chunker_polynomial": self.chunker_polynomial,
            "chunk_size": CUT_DISTANCE,
            "chunk_min_size": MIN_CHUNK,
            "chunk_max_size": MAX_CHUNK,
            "treepack_size": PACK_BYTES,
            "treepack_growfactor": 0,
            "datapack_size": PACK_BYTES,
            "datapack_growfactor": 0,
        })))
    }

    /// Returns the repository's chunker, unless the polynomial is invalid.
    pub(crate) fn chunker(&self) -> Option<Chunker> {
        let polynomial = u64::from_str_radix(&self.chunker_polynomial, 16).ok()?;
        (polynomial.checked_ilog2()? == DEGREE).then(|| Chunker::new(polynomial))
    }
}

#[derive(Serialize)]
struct Base64<'a>(#[serde(serialize_with = "base64_bytes::serialize")] &'a [u8]);

/// Returns a key file, which has the repository's key encrypted with the password.
pub(crate) fn key_file(password: &str) -> Vec<u8> {
    let salt: [u8; 64] = random();
    let parameters = scrypt::Params::new(SCRYPT_LOG_N, SCRYPT_R, SCRYPT_P);
    let parameters = parameters.expect("the parameters are valid");

    let mut wrapping = Key([0; 64]);
    scrypt::scrypt(password.as_bytes(), &salt, &parameters, &mut wrapping.0)
        .expect("the key's length is valid");

    let Key(key) = Key::derive(password);
    let wrapped = wrapping.encrypt(&to_json(&json!({
        "encrypt": Base64(&key[..32]),
        "mac": {"k": Base64(&key[32..48]), "r": Base64(&key[48..])},
    })));
    to_json(&json!({
        "kdf": "scrypt",
        "N": 1 << SCRYPT_LOG_N,
        "r": SCRYPT_R,
        "p": SCRYPT_P,
        "salt": Base64(&salt),
        "data": Base64(&wrapped),
    }))
}
