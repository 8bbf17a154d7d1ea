//! Encryption of state at rest.

use crate::hash::unhex;
use crate::secret::Secret;

/// Encrypts values with the cluster's state key. A value decrypts only under the record name that
/// it was encrypted for, so records cannot be swapped.
pub trait Sealer: Send + Sync + 'static {
    /// Encrypts and authenticates a value. Two calls never return the same ciphertext.
    fn seal(&self, name: &str, plain: &[u8]) -> Vec<u8>;

    /// Decrypts the output of [`Sealer::seal`] for the same name.
    ///
    /// # Errors
    ///
    /// [`SealError`] if the bytes were modified, or the name or key is different.
    fn open(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>, SealError>;

    /// Decrypts a hex-encoded value.
    ///
    /// # Errors
    ///
    /// [`SealError`] if the value is not hex or cannot be decrypted.
    fn open_hex(&self, name: &str, sealed: &str) -> Result<Vec<u8>, SealError> {
        let sealed = unhex(sealed).ok_or_else(|| SealError::of(name))?;
        self.open(name, &sealed)
    }

    /// Decrypts a hex-encoded string.
    ///
    /// # Errors
    ///
    /// [`SealError`] if the value is not hex, cannot be decrypted or is not UTF-8.
    fn open_text(&self, name: &str, sealed: &str) -> Result<Secret, SealError> {
        let text = String::from_utf8(self.open_hex(name, sealed)?);
        text.map(Secret::from).map_err(|_| SealError::of(name))
    }
}

/// A [`Sealer`] whose state keys can be rotated.
pub trait Keyring: Sealer {
    /// Encrypts with `newest` from now on, and decrypts with `newest` or any of `others`.
    fn use_keys(&self, newest: &[u8; 32], others: &[[u8; 32]]);

    /// Re-encrypts a record with the newest key, or returns `None` if it already uses that key.
    ///
    /// # Errors
    ///
    /// Fails if none of the keys decrypts it.
    fn reseal(&self, name: &str, sealed: &[u8]) -> Result<Option<Vec<u8>>, SealError>;
}

/// A decryption failure: the bytes are damaged, or were encrypted under another name or key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decrypt record \"{name}\": wrong state key, or the data was modified")]
pub struct SealError {
    /// The name of the record.
    pub name: String,
}

impl SealError {
    fn of(name: &str) -> Self {
        Self {
            name: name.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sealer that does not encrypt, so that a test controls the decrypted bytes.
    struct Open;

    impl Sealer for Open {
        fn seal(&self, _: &str, plain: &[u8]) -> Vec<u8> {
            plain.to_vec()
        }

        fn open(&self, _: &str, sealed: &[u8]) -> Result<Vec<u8>, SealError> {
            Ok(sealed.to_vec())
        }
    }

    #[test]
    fn damaged_value_is_an_error_not_empty() {
        let damaged = SealError::of("key");
        assert_eq!(Open.open_hex("key", "6a61ff"), Ok(b"ja\xff".to_vec()));
        assert_eq!(Open.open_hex("key", "6a6"), Err(damaged.clone()));
        let text = Open.open_text("key", "6a61636f");
        assert_eq!(text, Ok(Secret::from("jaco".to_owned())));
        for sealed in ["6a61ff", "jaco"] {
            assert_eq!(Open.open_text("key", sealed), Err(damaged.clone()));
        }
    }
}
