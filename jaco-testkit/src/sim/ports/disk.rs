//! The data directory: the daemon's files and its blobs.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::blobs::StoredContent;
use jaco_core::hash::sha256_hex;
use jaco_core::ports::{BlobStore, Clock, DataDisk, Keyring};
use jaco_core::time::Timestamp;
use jaco_daemon::identity::CONTENTS_DIR;
use jaco_daemon::ports::{FileOwnership, FileSystem};

use super::access::HostAccess;
use crate::fakes::FakeFileSystem;
use crate::sim::world::host::{DurableStep, SimHost};

impl HostAccess {
    fn change_files(
        &self,
        change: impl FnOnce(&FakeFileSystem) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.daemon.is_dead() {
            return Err(io::Error::other("the process is dead"));
        }

        change(&self.host.files)?;
        self.host.after(DurableStep::File);
        Ok(())
    }
}

impl FileSystem for HostAccess {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.host.files.read(path)
    }

    fn list(&self, directory: &Path) -> Vec<String> {
        self.host.files.list(directory)
    }

    fn ownership(&self, path: &Path) -> Option<FileOwnership> {
        self.host.files.ownership(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.host.files.create_directory(path)
    }

    fn restrict(&self, directory: &Path) -> io::Result<()> {
        self.host.files.restrict(directory)
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.host.machine.disk.require_room(0)?;
        self.change_files(|files| files.write(path, bytes))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change_files(|files| files.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.change_files(|files| files.remove(path))
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        self.change_files(|files| files.sync(path))
    }
}

/// Blobs as encrypted files, each preceded by the time at which it was received.
pub(crate) struct SealedBlobs {
    pub(crate) access: HostAccess,
    pub(crate) keyring: Arc<dyn Keyring>,
}

impl SealedBlobs {
    fn path(hash: &str) -> PathBuf {
        SimHost::data_path(CONTENTS_DIR).join(hash)
    }

    fn load(&self, hash: &str) -> io::Result<(Timestamp, Vec<u8>)> {
        let file = self.access.read(&Self::path(hash))?;
        let (time, sealed) = file.split_first_chunk().ok_or(io::ErrorKind::InvalidData)?;
        let bytes = self.keyring.open(hash, sealed).map_err(io::Error::other)?;
        Ok((Timestamp(u64::from_le_bytes(*time)), bytes))
    }

    fn hashes(&self) -> Vec<String> {
        let mut names = self.access.list(&Self::path(""));
        names.retain(|name| !name.ends_with(".partial"));
        names
    }
}

#[async_trait]
impl BlobStore for SealedBlobs {
    async fn put(&self, bytes: Vec<u8>) -> io::Result<String> {
        self.access.wait_for_disk().await;

        let hash = sha256_hex(&bytes);
        let mut file = self.access.host.clock.now().0.to_le_bytes().to_vec();
        file.extend(self.keyring.seal(&hash, &bytes));
        <dyn FileSystem>::replace(&self.access, &Self::path(&hash), &file)?;
        Ok(hash)
    }

    async fn get(&self, hash: &str) -> io::Result<Option<Vec<u8>>> {
        match self.load(hash) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            loaded => Ok(Some(loaded?.1)),
        }
    }

    async fn list(&self) -> io::Result<BTreeMap<String, StoredContent>> {
        let stored = self.hashes().into_iter().map(|hash| {
            let (since, bytes) = self.load(&hash)?;
            Ok((
                hash,
                StoredContent {
                    size: bytes.len() as u64,
                    since,
                },
            ))
        });
        stored.collect()
    }

    async fn touch(&self, hash: &str) -> io::Result<()> {
        let (_, bytes) = self.load(hash)?;
        // The real store only sets a time, which needs no room.
        if self.access.host.has_room() {
            self.put(bytes).await?;
        }
        Ok(())
    }

    async fn remove(&self, hash: &str) -> io::Result<()> {
        self.access.remove(&Self::path(hash))
    }

    async fn reseal(&self) -> io::Result<()> {
        for hash in self.hashes() {
            self.put(self.load(&hash)?.1).await?;
        }
        Ok(())
    }
}
