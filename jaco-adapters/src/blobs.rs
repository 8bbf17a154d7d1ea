//! Stores the blobs of deployments on this node's disk, each in an encrypted file named by its hash
//! (ADR 0015).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use jaco_core::cluster::blobs::StoredContent;
use jaco_core::hash::sha256_hex;
use jaco_core::ports::{BlobStore, Sealer};
use jaco_core::time::Timestamp;

const PARTIAL: &str = "partial";
/// Number of bytes that encryption adds to a blob.
const SEAL_OVERHEAD: u64 = 88;

/// The blob store of one node. Clones share the directory.
#[derive(Clone)]
pub struct ContentStore {
    directory: PathBuf,
    sealer: Arc<dyn Sealer>,
    /// True if writes are synced to disk before they return.
    is_durable: bool,
}

impl ContentStore {
    /// Opens the store in `directory`, creating the directory if it is missing.
    ///
    /// # Errors
    ///
    /// Fails on a disk error.
    pub fn open(directory: &Path, sealer: Arc<dyn Sealer>) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        // Remove partial files left by the previous process.
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            if path.extension().is_some_and(|it| it == PARTIAL) {
                fs::remove_file(path)?;
            }
        }
        Ok(Self::at(directory, sealer))
    }

    /// Refers to the store in `directory` without touching the disk. Every call fails until the
    /// store has been [opened](Self::open).
    pub fn at(directory: &Path, sealer: Arc<dyn Sealer>) -> Self {
        Self {
            directory: directory.to_owned(),
            sealer,
            is_durable: true,
        }
    }

    /// Disables syncing to disk, for blobs that are safe to lose.
    #[must_use]
    pub fn volatile(self) -> Self {
        Self {
            is_durable: false,
            ..self
        }
    }

    /// Returns the path of a blob. Rejects malformed hashes, since hashes come from other machines.
    fn path(&self, hash: &str) -> io::Result<PathBuf> {
        let is_hash = hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_hash {
            Ok(self.directory.join(hash))
        } else {
            Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "invalid blob hash",
            ))
        }
    }

    fn write(&self, hash: &str, bytes: &[u8]) -> io::Result<()> {
        static WRITES: AtomicU64 = AtomicU64::new(0);
        let path = self.path(hash)?;
        // Use a unique temporary name, because two tasks may write the same blob concurrently.
        let number = WRITES.fetch_add(1, Ordering::Relaxed);
        let partial = self.directory.join(format!("{number}.{PARTIAL}"));
        let written = fs::write(&partial, self.sealer.seal(&name(hash), bytes))
            .and_then(|()| self.sync(&partial))
            .and_then(|()| fs::rename(&partial, &path))
            .and_then(|()| self.sync(&self.directory));
        if written.is_err() {
            let _ = fs::remove_file(&partial);
        }
        written
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        if self.is_durable {
            File::open(path)?.sync_all()
        } else {
            Ok(())
        }
    }

    fn read(&self, hash: &str) -> io::Result<Option<Vec<u8>>> {
        let sealed = match fs::read(self.path(hash)?) {
            Ok(sealed) => sealed,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let bytes = self.sealer.open(&name(hash), &sealed);
        bytes.map(Some).map_err(io::Error::other)
    }

    fn scan(&self) -> io::Result<BTreeMap<String, StoredContent>> {
        let mut held = BTreeMap::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if self.path(&name).is_err() {
                continue;
            }
            let file = entry.metadata()?;
            let since = file.modified()?.duration_since(UNIX_EPOCH);
            let millis = since.unwrap_or_default().as_millis();
            let known = StoredContent {
                size: file.len().saturating_sub(SEAL_OVERHEAD),
                since: Timestamp(u64::try_from(millis).unwrap_or(u64::MAX)),
            };
            held.insert(name, known);
        }
        Ok(held)
    }
}

#[async_trait]
impl BlobStore for ContentStore {
    async fn put(&self, bytes: Vec<u8>) -> io::Result<String> {
        let store = self.clone();
        blocking(move || {
            let hash = sha256_hex(&bytes);
            store.write(&hash, &bytes)?;
            Ok(hash)
        })
        .await
    }

    async fn get(&self, hash: &str) -> io::Result<Option<Vec<u8>>> {
        let (store, hash) = (self.clone(), hash.to_owned());
        blocking(move || store.read(&hash)).await
    }

    async fn list(&self) -> io::Result<BTreeMap<String, StoredContent>> {
        let store = self.clone();
        blocking(move || store.scan()).await
    }

    async fn touch(&self, hash: &str) -> io::Result<()> {
        let path = self.path(hash)?;
        blocking(move || {
            File::options()
                .append(true)
                .open(path)?
                .set_modified(SystemTime::now())
        })
        .await
    }

    async fn remove(&self, hash: &str) -> io::Result<()> {
        let path = self.path(hash)?;
        blocking(move || match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        })
        .await
    }

    async fn reseal(&self) -> io::Result<()> {
        let store = self.clone();
        blocking(move || {
            for hash in store.scan()?.into_keys() {
                match store.read(&hash) {
                    Ok(Some(bytes)) => store.write(&hash, &bytes)?,
                    Ok(None) => {}
                    // Delete an unreadable blob, so that it is fetched again from another member.
                    Err(_) => fs::remove_file(store.path(&hash)?)?,
                }
            }
            Ok(())
        })
        .await
    }
}

fn name(hash: &str) -> String {
    format!("content/{hash}")
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use jaco_core::ports::Keyring;

    use super::*;
    use crate::seal::AesSealer;

    #[tokio::test]
    async fn blob_is_stored_once_encrypted() {
        let directory = std::env::temp_dir().join(format!("jaco-contents-{}", std::process::id()));
        let sealer = Arc::new(AesSealer::new(&[7; 32]));
        let store = ContentStore::open(&directory, Arc::clone(&sealer) as _).unwrap();
        let hash = store.put(b"battery-staple".to_vec()).await.unwrap();
        assert_eq!(store.put(b"battery-staple".to_vec()).await.unwrap(), hash);
        let held = store.list().await.unwrap();
        assert_eq!((held.len(), held[&hash].size), (1, 14));
        let file = directory.join(&hash);
        let sealed = fs::read(&file).unwrap();
        assert!(!sealed.windows(7).any(|part| part == b"battery"));
        sealer.use_keys(&[8; 32], &[[7; 32]]);
        store.reseal().await.unwrap();
        sealer.use_keys(&[8; 32], &[]);
        assert_eq!(store.get(&hash).await.unwrap().unwrap(), b"battery-staple");
        fs::write(&file, &sealed[1..]).unwrap();
        assert!(
            store.get(&hash).await.is_err(),
            "a modified blob must be rejected"
        );
        assert!(store.get("../../etc/passwd").await.is_err());
        store.remove(&hash).await.unwrap();
        store.remove(&hash).await.unwrap();
        assert_eq!(store.get(&hash).await.unwrap(), None);
        fs::remove_dir_all(&directory).unwrap();
    }
}
