use std::fmt;

use serde::{Deserialize, Serialize};

use crate::v3::hash::{hex, unhex};

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "ContentJson", into = "ContentJson")]
pub struct Content {
    size: u64,
    bytes: Option<Vec<u8>>,
}

impl Content {
    pub fn of(bytes: Vec<u8>) -> Self {
        Self {
            size: bytes.len() as u64,
            bytes: Some(bytes),
        }
    }

    pub fn detached(size: u64) -> Self {
        Self { size, bytes: None }
    }

    pub fn size(&self) -> u64 {
        self.size
    }

    pub fn bytes(&self) -> Option<&[u8]> {
        self.bytes.as_deref()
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
            bytes: content.bytes.as_deref().map(hex),
        }
    }
}
