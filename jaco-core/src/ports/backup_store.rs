//! The destination of scheduled backups.

use std::io::{self, Read, Seek};

use async_trait::async_trait;

use super::container_runtime::Archive;

/// Archives by name, in a directory or a bucket.
#[async_trait]
pub trait BackupStore: Send + Sync {
    /// Writes an archive that must be verified before it is kept. Returns its size in bytes.
    async fn put(&self, name: &str, archive: Box<dyn Archive>) -> Result<u64, BackupStoreError>;

    /// Opens an archive that was written and is not kept yet.
    async fn get(&self, name: &str) -> Result<Box<dyn BackupFile>, BackupStoreError>;

    /// Keeps an archive. A directory lists it under its name only after this call.
    async fn keep(&self, name: &str) -> Result<(), BackupStoreError>;

    /// Lists all files, including those of other programs.
    async fn names(&self) -> Result<Vec<String>, BackupStoreError>;

    /// Removes an archive, kept or not. A missing archive is not an error.
    async fn remove(&self, name: &str) -> Result<(), BackupStoreError>;
}

/// An archive that is open for reading.
pub trait BackupFile: Read + Seek + Send {}

impl<T: Read + Seek + Send> BackupFile for T {}

/// The reason why a store failed. Never contains a signed URL.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupStoreError {
    #[error("there is no such file")]
    NotFound,
    #[error("its address is not a URL")]
    InvalidUrl,
    /// An HTTP error, with the S3 error code if the body has one.
    #[error("it answers {status}{}", code.as_ref().map(|it| format!(", {it}")).unwrap_or_default())]
    Http { status: u16, code: Option<String> },
    /// The connection failed or timed out.
    #[error("{0}")]
    Connection(String),
    #[error("it returns more than the {written} bytes that were written")]
    Oversized { written: u64 },
    #[error("its list cannot be read: {0}")]
    InvalidList(String),
    #[error("its list exceeds {pages} pages or {mebibytes} MiB")]
    ListTooLong { pages: usize, mebibytes: usize },
    /// The local disk failed, or the archive ended early.
    #[error(transparent)]
    Io(#[from] io::Error),
}
