//! Content-addressed storage on this node's disk.

use std::collections::BTreeMap;
use std::io;

use async_trait::async_trait;

use super::container_runtime::Disk;
use crate::cluster::blobs::StoredContent;

/// Encrypted blobs, by hex SHA-256. Every method returns an error if the disk fails.
#[async_trait]
pub trait BlobStore: Send + Sync + 'static {
    /// Stores a blob and returns its hash. Stores nothing on failure.
    async fn put(&self, bytes: Vec<u8>) -> io::Result<String>;

    /// Returns a blob if it is stored. Fails if it is damaged.
    async fn get(&self, hash: &str) -> io::Result<Option<Vec<u8>>>;

    /// Lists all stored blobs by hash.
    async fn list(&self) -> io::Result<BTreeMap<String, StoredContent>>;

    /// Marks a blob as just received, so that it is not deleted before a revision uses it. A
    /// missing blob is the error `NotFound`.
    async fn touch(&self, hash: &str) -> io::Result<()>;

    /// Deletes a blob. A missing blob is not an error.
    async fn remove(&self, hash: &str) -> io::Result<()>;

    /// Re-encrypts all blobs with the newest state key. They remain readable after a failure.
    async fn reseal(&self) -> io::Result<()>;
}

/// The file system of the data directory.
pub trait DataDisk: Send + Sync + 'static {
    /// Returns the path of the data directory, for messages.
    fn path(&self) -> String;

    /// Returns the disk's size and usage, if they can be read.
    fn usage(&self) -> Option<Disk>;

    /// Checks that `bytes` can be written while leaving room for the raft log.
    ///
    /// # Errors
    ///
    /// Fails if the disk is full or read-only.
    fn require_room(&self, bytes: u64) -> io::Result<()>;
}
