//! The destination of scheduled backups.

use std::io::{self, Read, Seek};

use async_trait::async_trait;

use super::container_runtime::Archive;

/// A store of named archives, in a directory or a bucket.
#[async_trait]
pub trait BackupStore: Send + Sync {
    /// Writes an archive that must be verified before it is kept. Returns its size in bytes.
    async fn put(&self, name: &str, archive: Box<dyn Archive>) -> Result<u64, BackupStoreError>;

    /// Opens an archive that has been written but not kept yet.
    async fn get(&self, name: &str) -> Result<Box<dyn BackupFile>, BackupStoreError>;

    /// Keeps a verified archive. In a directory, it gets its final name only with this call.
    async fn keep(&self, name: &str) -> Result<(), BackupStoreError>;

    /// Lists all files, including those of other programs.
    async fn names(&self) -> Result<Vec<String>, BackupStoreError>;

    /// Removes an archive, kept or not. A missing archive is not an error.
    async fn remove(&self, name: &str) -> Result<(), BackupStoreError>;
}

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
    #[error("server returned more than the {written} bytes that were written")]
    Oversized { written: u64 },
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
            Self::Http { status, .. } => matches!(status, 408 | 429 | 500..),
            Self::Io(error) => matches!(
                error.kind(),
                io::ErrorKind::TimedOut | io::ErrorKind::StaleNetworkFileHandle
            ),
            _ => false,
        }
    }
}
