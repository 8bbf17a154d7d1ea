//! Stores scheduled backups in a local directory.

use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use jaco_core::cluster::backup::job::PARTIAL;
use jaco_core::ports::backup_store::{BackupFile, BackupStore, BackupStoreError};
use jaco_core::ports::container_runtime::Archive;
use tokio::fs;
use tokio::io::AsyncWriteExt;

/// A backup store in a local directory. It never follows symlinks.
pub struct Directory(PathBuf);

impl Directory {
    /// Creates a store for `path`. A missing directory is created on first use, but its parent is
    /// not: under a missing mount point, backups would fill the wrong disk.
    pub fn new(path: impl AsRef<Path>) -> Self {
        Self(path.as_ref().to_owned())
    }

    async fn ensure(&self) -> io::Result<()> {
        match fs::symlink_metadata(&self.0).await {
            Ok(metadata) if metadata.is_dir() => Ok(()),
            Ok(_) => Err(io::Error::other("not a directory")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let path = self.0.clone();
                let make = move || std::fs::DirBuilder::new().mode(0o700).create(path);
                tokio::task::spawn_blocking(make)
                    .await
                    .map_err(io::Error::other)?
            }
            Err(error) => Err(error),
        }
    }

    async fn write(&self, name: &str, mut archive: Box<dyn Archive>) -> io::Result<u64> {
        self.ensure().await?;
        let partial = self.partial(name);
        // Remove any file left by an interrupted attempt.
        delete(&partial).await?;
        let mut options = fs::OpenOptions::new();
        let options = options.write(true).create_new(true).mode(0o600);
        let mut file = options.open(&partial).await?;
        let mut bytes = 0;
        let written = async {
            while let Some(chunk) = archive.next().await {
                let chunk = chunk.map_err(io::Error::other)?;
                file.write_all(&chunk).await?;
                bytes += chunk.len() as u64;
            }
            file.flush().await?;
            file.sync_all().await
        };
        match written.await {
            Ok(()) => Ok(bytes),
            Err(error) => {
                let _ = fs::remove_file(&partial).await;
                Err(error)
            }
        }
    }

    fn partial(&self, name: &str) -> PathBuf {
        self.0.join(format!("{name}{PARTIAL}"))
    }

    async fn rename(&self, name: &str) -> io::Result<()> {
        fs::rename(self.partial(name), self.0.join(name)).await?;
        fs::File::open(&self.0).await?.sync_all().await
    }

    async fn list(&self) -> io::Result<Vec<String>> {
        self.ensure().await?;
        let mut entries = fs::read_dir(&self.0).await?;
        let mut names = Vec::new();
        while let Some(entry) = entries.next_entry().await? {
            if entry.file_type().await?.is_file() {
                names.extend(entry.file_name().into_string().ok());
            }
        }
        Ok(names)
    }
}

#[async_trait]
impl BackupStore for Directory {
    async fn put(&self, name: &str, archive: Box<dyn Archive>) -> Result<u64, BackupStoreError> {
        Ok(self.write(name, archive).await?)
    }

    async fn get(&self, name: &str) -> Result<Box<dyn BackupFile>, BackupStoreError> {
        let mut options = fs::OpenOptions::new();
        let options = options.read(true).custom_flags(nix::libc::O_NOFOLLOW);
        let file = options.open(self.partial(name)).await?;
        Ok(Box::new(file.into_std().await))
    }

    async fn keep(&self, name: &str) -> Result<(), BackupStoreError> {
        Ok(self.rename(name).await?)
    }

    async fn names(&self) -> Result<Vec<String>, BackupStoreError> {
        Ok(self.list().await?)
    }

    async fn remove(&self, name: &str) -> Result<(), BackupStoreError> {
        for path in [self.partial(name), self.0.join(name)] {
            delete(&path).await?;
        }
        Ok(())
    }
}

async fn delete(path: &Path) -> io::Result<()> {
    match fs::remove_file(path).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
