//! Keeps the files of repositories in a local directory.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::ports::BackupStoreError;
use jaco_core::ports::volume_copies::{FileCall, FileListing, MAX_FILE_BYTES, RepositoryFiles};

/// The suffix of a file that is being written.
const PARTIAL: &str = ".partial";
/// The age at which a partial file can only have been left by a crash.
const STALE_AFTER: Duration = Duration::from_secs(3_600);

/// A directory of repositories. It is created on first use, but its parent is not: under a missing
/// mount point, backups would fill the wrong disk.
pub struct RepositoryDirectory(pub PathBuf);

#[async_trait]
impl RepositoryFiles for RepositoryDirectory {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        self.call_shared(call, Arc::new(data)).await
    }

    async fn call_shared(
        &self,
        call: &FileCall,
        data: Arc<Vec<u8>>,
    ) -> Result<Vec<u8>, BackupStoreError> {
        // Each thread that allocates large blocks keeps a few, and blocking threads are many.
        let buffer = match call {
            FileCall::Read(_, Some((_, length))) => vec![0; MAX_FILE_BYTES.min(*length as usize)],
            _ => Vec::new(),
        };

        let (root, call) = (self.0.clone(), call.clone());
        let done = tokio::task::spawn_blocking(move || match run(&root, &call, &data, buffer) {
            Err(error) if is_missing(&root, &call, &error) => Err(BackupStoreError::NotFound),
            outcome => outcome.map_err(BackupStoreError::from),
        });
        done.await.map_err(io::Error::other)?
    }
}

/// Returns true if a read has failed because its file is gone. Without the file's folder, the disk
/// may only be unmounted, which must not count as damage.
fn is_missing(root: &Path, call: &FileCall, error: &io::Error) -> bool {
    let FileCall::Read(path, _) = call else {
        return false;
    };

    error.kind() == ErrorKind::NotFound && root.join(path).parent().is_some_and(Path::is_dir)
}

/// Carries out a call. `buffer` has the length of the range that it reads, if any.
fn run(root: &Path, call: &FileCall, data: &[u8], buffer: Vec<u8>) -> io::Result<Vec<u8>> {
    let relative = call.path().ok_or(ErrorKind::InvalidFilename)?;
    let (path, mut listing) = (root.join(relative), FileListing::new());
    match call {
        FileCall::Read(_, range) => return read(&path, *range, buffer),
        FileCall::Write(_) => return write(root, relative, data).map(|()| Vec::new()),
        FileCall::Remove(_) => return if_exists(fs::remove_file(path)).map(|()| Vec::new()),
        FileCall::List(_) => list(&path, &mut listing)?,
        FileCall::Folders(_) => if_exists(folders(&path, &mut listing))?,
    }
    Ok(serde_json::to_vec(&listing)?)
}

fn if_exists(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn read(path: &Path, range: Option<(u64, u32)>, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    match range {
        Some((offset, _)) => file.read_exact_at(&mut bytes, offset)?,
        None => drop(file.take(MAX_FILE_BYTES as u64).read_to_end(&mut bytes)?),
    }
    Ok(bytes)
}

fn write(root: &Path, relative: &str, data: &[u8]) -> io::Result<()> {
    let mut path = root.to_owned();
    for name in relative.split('/') {
        if !path.is_dir() {
            match DirBuilder::new().mode(0o700).create(&path) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                _ => sync_parent(&path)?,
            }
        }
        path.push(name);
    }
    let partial = root.join(format!("{relative}{PARTIAL}"));
    if_exists(fs::remove_file(&partial))?;
    let mut options = OpenOptions::new();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&partial)?;
    if let Err(error) = file.write_all(data).and_then(|()| file.sync_all()) {
        let _ = fs::remove_file(&partial);
        return Err(error);
    }
    fs::rename(&partial, &path)?;
    sync_parent(&path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// Adds the file at `path`, or all files below it.
fn list(path: &Path, listing: &mut FileListing) -> io::Result<()> {
    let metadata = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        metadata => metadata?,
    };
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if metadata.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| list(&entry?.path(), listing));
    }
    if !name.ends_with(PARTIAL) {
        listing.push((name.into_owned(), metadata.len()));
    } else if metadata
        .modified()?
        .elapsed()
        .is_ok_and(|it| it > STALE_AFTER)
    {
        let _ = fs::remove_file(path);
    }
    Ok(())
}

fn folders(path: &Path, listing: &mut FileListing) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            listing.extend(entry.file_name().into_string().ok().map(|name| (name, 0)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn missing_file_differs_from_an_unmounted_disk() {
        let root = tempfile::tempdir().unwrap();
        let files = RepositoryDirectory(root.path().to_owned());
        let call = FileCall::Read("shop/data/config".to_owned(), None);

        let unmounted = files.call(&call, Vec::new()).await;
        assert!(matches!(unmounted, Err(BackupStoreError::Io(_))));

        fs::create_dir_all(root.path().join("shop/data")).unwrap();
        let missing = files.call(&call, Vec::new()).await;
        assert!(matches!(missing, Err(BackupStoreError::NotFound)));
    }
}
