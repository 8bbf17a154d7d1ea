//! The blobs of a deployment: secrets, configs and bundled files.
//!
//! Blobs are addressed by hash and stored once, separately from the revisions that refer to them
//! (ADR 0015). The replicated log holds only their sizes.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::values::hash::{hex, unhex};

/// A blob. It is always stored under its hash, so equality compares only the size.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "ContentJson", into = "ContentJson")]
pub struct Content {
    size: u64,
    /// `None` if the bytes are stored separately. Clones share them.
    bytes: Option<Arc<Vec<u8>>>,
}

impl Content {
    /// Creates a blob that holds its bytes.
    pub fn of(bytes: Vec<u8>) -> Self {
        Self {
            size: bytes.len() as u64,
            bytes: Some(Arc::new(bytes)),
        }
    }

    /// Creates a reference to a blob whose bytes are stored separately.
    pub fn detached(size: u64) -> Self {
        Self { size, bytes: None }
    }

    /// Returns the size in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the bytes, unless they are stored separately.
    pub fn bytes(&self) -> Option<&[u8]> {
        self.bytes.as_deref().map(Vec::as_slice)
    }

    /// Moves the bytes out, leaving only the size.
    pub fn take(&mut self) -> Option<Vec<u8>> {
        self.bytes.take().map(Arc::unwrap_or_clone)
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

/// The JSON form. The bytes are in hex, and need no size.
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
            // Invalid hex becomes an empty blob, which then fails the reader's hash check.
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
            bytes: content.bytes().map(hex),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inline_blob_round_trips() {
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
