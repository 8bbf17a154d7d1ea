//! The files of repositories, on a fake file system.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::ports::BackupStoreError;
use jaco_core::ports::volume_copies::{FileCall, FileListing, RepositoryFiles};
use jaco_daemon::ports::FileSystem;

/// A directory of repositories.
pub struct FakeRepositories {
    files: Arc<dyn FileSystem>,
    root: PathBuf,
}

impl FakeRepositories {
    /// Opens the repositories below `root`.
    pub fn new(files: Arc<dyn FileSystem>, root: impl Into<PathBuf>) -> Self {
        Self {
            files,
            root: root.into(),
        }
    }

    fn list(&self, path: &Path) -> FileListing {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        match self.files.read(path) {
            Ok(_) if name.ends_with(".partial") => Vec::new(),
            Ok(bytes) => vec![(name.into_owned(), bytes.len() as u64)],
            Err(_) => self
                .files
                .list(path)
                .iter()
                .flat_map(|name| self.list(&path.join(name)))
                .collect(),
        }
    }

    fn run(&self, call: &FileCall, data: &[u8]) -> io::Result<Vec<u8>> {
        let path = self
            .root
            .join(call.path().ok_or(io::ErrorKind::InvalidFilename)?);
        match call {
            FileCall::Read(_, None) => self.files.read(&path),
            FileCall::Read(_, Some((offset, length))) => {
                let bytes = self.files.read(&path)?;
                let start = *offset as usize;
                let part = bytes.get(start..start + *length as usize);
                Ok(part.ok_or(io::ErrorKind::UnexpectedEof)?.to_vec())
            }
            FileCall::Write(_) => self.files.replace(&path, data).map(|()| Vec::new()),
            FileCall::Remove(_) => self.files.remove(&path).map(|()| Vec::new()),
            FileCall::List(_) => Ok(serde_json::to_vec(&self.list(&path))?),
            FileCall::Folders(_) => {
                let names = self.files.list(&path).into_iter();
                let folders: FileListing = names
                    .filter(|name| !self.files.exists(&path.join(name)))
                    .map(|name| (name, 0))
                    .collect();
                Ok(serde_json::to_vec(&folders)?)
            }
        }
    }
}

#[async_trait]
impl RepositoryFiles for FakeRepositories {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        Ok(self.run(call, &data)?)
    }
}
