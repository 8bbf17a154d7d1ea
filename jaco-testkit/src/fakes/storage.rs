//! Blobs and a disk in memory.

use std::collections::BTreeMap;
use std::io::{self};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use async_trait::async_trait;
use jaco_core::cluster::blobs::StoredContent;
use jaco_core::hash::sha256_hex;
use jaco_core::ports::container_runtime::Disk;
use jaco_core::ports::{BlobStore, DataDisk};
use jaco_core::time::Timestamp;
use parking_lot::Mutex;

/// Blobs that were all received at time zero.
#[derive(Default)]
pub struct FakeBlobStore {
    /// The bytes by hash. Tests can corrupt them.
    pub blobs: Mutex<BTreeMap<String, Vec<u8>>>,
    /// The number of calls of [`BlobStore::reseal`].
    pub reseals: AtomicUsize,
}

#[async_trait]
impl BlobStore for FakeBlobStore {
    async fn put(&self, bytes: Vec<u8>) -> io::Result<String> {
        let hash = sha256_hex(&bytes);
        self.blobs.lock().insert(hash.clone(), bytes);
        Ok(hash)
    }

    async fn get(&self, hash: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.blobs.lock().get(hash).cloned())
    }

    async fn list(&self) -> io::Result<BTreeMap<String, StoredContent>> {
        let stored = |bytes: &[u8]| StoredContent {
            size: bytes.len() as u64,
            since: Timestamp(0),
        };
        Ok(self
            .blobs
            .lock()
            .iter()
            .map(|(hash, bytes)| (hash.clone(), stored(bytes)))
            .collect())
    }

    async fn touch(&self, hash: &str) -> io::Result<()> {
        self.get(hash).await?.ok_or(io::ErrorKind::NotFound)?;
        Ok(())
    }

    async fn remove(&self, hash: &str) -> io::Result<()> {
        self.blobs.lock().remove(hash);
        Ok(())
    }

    async fn reseal(&self) -> io::Result<()> {
        self.reseals.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

/// A disk that is empty until a test fills it.
#[derive(Default)]
pub struct FakeDisk(AtomicBool);

impl FakeDisk {
    /// Marks the disk as full.
    pub fn fill(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Marks the disk as empty again.
    pub fn free(&self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

impl DataDisk for FakeDisk {
    fn path(&self) -> String {
        "/var/lib/jaco".to_owned()
    }

    fn usage(&self) -> Option<Disk> {
        let size = 1 << 40;
        Some(Disk {
            size,
            used: size * u64::from(self.0.load(Ordering::Relaxed)),
        })
    }

    fn require_room(&self, _: u64) -> io::Result<()> {
        if self.0.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}
