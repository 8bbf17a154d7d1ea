//! Encryption of state at rest (spec 10).

use crate::hash::unhex;
use crate::secret::Secret;

/// Encrypts with the cluster's state key. A sealed value opens only under the name that it was
/// sealed for, so that records cannot be swapped.
pub trait Sealer: Send + Sync + 'static {
    /// Encrypts and authenticates. Two calls never give the same bytes.
    fn seal(&self, name: &str, plain: &[u8]) -> Vec<u8>;

    /// Opens what [`Sealer::seal`] made for the same name.
    ///
    /// # Errors
    /// [`SealError`] for other bytes, another name or another key.
    fn open(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>, SealError>;

    /// Opens a value that is stored as hex.
    ///
    /// # Errors
    /// [`SealError`], also when it is not hex.
    fn open_hex(&self, name: &str, sealed: &str) -> Result<Vec<u8>, SealError> {
        let sealed = unhex(sealed).ok_or_else(|| SealError::of(name))?;
        self.open(name, &sealed)
    }

    /// Opens a text that is stored as hex.
    ///
    /// # Errors
    /// [`SealError`], also when it is not hex or what it holds is not UTF-8.
    fn open_text(&self, name: &str, sealed: &str) -> Result<Secret, SealError> {
        let text = String::from_utf8(self.open_hex(name, sealed)?);
        text.map(Secret::from).map_err(|_| SealError::of(name))
    }
}

/// A sealer whose state keys can be replaced.
pub trait Keyring: Sealer {
    /// Seals with `newest` from now on, and opens with all of these keys.
    fn use_keys(&self, newest: &[u8; 32], others: &[[u8; 32]]);

    /// Returns a record sealed with the newest key, or `None` if it already is.
    ///
    /// # Errors
    /// If none of the keys opens it.
    fn reseal(&self, name: &str, sealed: &[u8]) -> Result<Option<Vec<u8>>, SealError>;
}

/// The bytes were not sealed under this name with this key, or are damaged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot open sealed record \"{name}\": wrong state key, or the bytes were changed")]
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

    /// Seals nothing, so that a test can choose what is opened.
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
    fn a_damaged_value_is_an_error_and_not_an_empty_one() {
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
