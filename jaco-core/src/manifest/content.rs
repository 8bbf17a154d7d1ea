//! Bytes that belong to a deployment: secrets, configs, carried files.
//!
//! They are known by their hash and kept once, apart from the revisions that name them
//! (spec 02, Large contents; ADR 0015): the replicated log holds only how large they are.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::hash::{hex, unhex};

/// One content. Its hash is the key under which it stands, so that two of one key are equal.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "ContentJson", into = "ContentJson")]
pub struct Content {
    size: u64,
    /// Absent where it is kept apart.
    bytes: Option<Vec<u8>>,
}

impl Content {
    /// A content with its bytes.
    pub fn of(bytes: Vec<u8>) -> Self {
        Self {
            size: bytes.len() as u64,
            bytes: Some(bytes),
        }
    }

    /// One whose bytes are kept apart.
    pub fn apart(size: u64) -> Self {
        Self { size, bytes: None }
    }

    /// How many bytes it has.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Its bytes, where they are with it.
    pub fn bytes(&self) -> Option<&[u8]> {
        self.bytes.as_deref()
    }

    /// Takes its bytes away; they are kept apart from then on.
    pub fn take(&mut self) -> Option<Vec<u8>> {
        self.bytes.take()
    }
}

impl PartialEq for Content {
    fn eq(&self, other: &Self) -> bool {
        self.size == other.size
    }
}

impl Eq for Content {}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.size)
    }
}

/// As JSON. Versions that kept contents in the log wrote their bytes, as hex, and no size.
#[derive(Serialize, Deserialize)]
struct ContentJson {
    #[serde(default)]
    size: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bytes: Option<String>,
}

impl From<ContentJson> for Content {
    fn from(stored: ContentJson) -> Self {
        match stored.bytes {
            // What is not hex has no bytes that its hash fits; whoever reads it checks that.
            Some(text) => Self::of(unhex(&text).unwrap_or_default()),
            None => Self {
                size: stored.size,
                bytes: None,
            },
        }
    }
}

impl From<Content> for ContentJson {
    fn from(content: Content) -> Self {
        Self {
            size: content.size,
            bytes: content.bytes.as_deref().map(hex),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_older_versions_stored_is_read_and_kept() {
        let old: Content = serde_json::from_str(r#"{"bytes": "6869"}"#).unwrap();
        assert_eq!((old.size(), old.bytes()), (2, Some(&b"hi"[..])));
        let again: Content = serde_json::from_str(&serde_json::to_string(&old).unwrap()).unwrap();
        assert_eq!(again.bytes(), Some(&b"hi"[..]));
        let mut apart = old.clone();
        assert_eq!(apart.take(), Some(b"hi".to_vec()));
        assert_eq!(serde_json::to_string(&apart).unwrap(), r#"{"size":2}"#);
        assert_eq!(apart, old);
    }
}
