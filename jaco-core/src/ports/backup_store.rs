//! The failures of a store, and the file of an exported state.

use std::io::{self, Read, Seek};

/// An archive that is open for reading.
pub trait BackupFile: Read + Seek + Send {}

impl<T: Read + Seek + Send> BackupFile for T {}

/// An error from a backup store. Never contains a signed URL.
#[derive(Debug, thiserror::Error)]
pub enum BackupStoreError {
    #[error("file not found")]
    NotFound,
    #[error("the endpoint is not a valid URL")]
    InvalidUrl,
    /// An HTTP error, with the S3 error code and message if the body has one.
    #[error("server returned {status}{}", code.as_ref().map(|it| format!(" \
        ({it})")).unwrap_or_default())]
    Http { status: u16, code: Option<String> },
    /// The connection failed or timed out.
    #[error("{0}")]
    Connection(String),
    #[error("cannot parse the bucket listing: {0}")]
    InvalidList(String),
    #[error("the bucket listing exceeds {pages} pages or {mebibytes} MiB")]
    ListTooLong { pages: usize, mebibytes: usize },
    /// The local disk failed, or the archive ended early.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl BackupStoreError {
    /// Returns true if the disk of a directory or of a node has no room for a file.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::StorageFull)
    }

    /// Returns true for a failure that is likely to pass within minutes, such as throttling.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Connection(_) => true,
            // A proxy such as Traefik has no route to a store that is restarting.
            Self::Http { status: 404, code } => code.is_none(),
            // S3 reports a stalled upload with this status.
            Self::Http {
                status: 400,
                code: Some(code),
            } => code.starts_with("RequestTimeout"),
            Self::Http { status, .. } => matches!(status, 408 | 429 | 500..),
            Self::Io(error) => matches!(
                error.kind(),
                io::ErrorKind::TimedOut | io::ErrorKind::StaleNetworkFileHandle
            ),
            _ => false,
        }
    }
}
