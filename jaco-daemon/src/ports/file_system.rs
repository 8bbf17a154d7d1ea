//! The port for the daemon's own files: its identity, its keys and its records of volumes.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use derive_new::new;

/// A file system. A power loss can undo a change until [`Self::sync`] has covered it.
pub trait FileSystem: Send + Sync + 'static {
    /// Returns the contents of a file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Returns the names in a directory, or none if it cannot be read.
    fn list(&self, directory: &Path) -> Vec<String>;

    /// Returns the owner and permissions of a file, if it exists.
    fn ownership(&self, path: &Path) -> Option<FileOwnership>;

    /// Creates a directory and its parents, unless they exist.
    fn create_directory(&self, path: &Path) -> io::Result<()>;

    /// Restricts the access to a directory to its owner.
    fn restrict(&self, directory: &Path) -> io::Result<()>;

    /// Overwrites a file, or creates it with mode 0600.
    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()>;

    /// Renames a file or a directory atomically.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file, or a directory with all that it contains. A missing one is not an error.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Writes the contents of a file, or the names in a directory, to the disk.
    fn sync(&self, path: &Path) -> io::Result<()>;
}

/// The owner of a file, and its permission bits.
#[derive(Clone, Copy, Debug, new)]
#[non_exhaustive]
pub struct FileOwnership {
    pub user: u32,
    pub mode: u32,
}

impl dyn FileSystem {
    /// Returns true if the file exists.
    pub fn exists(&self, path: &Path) -> bool {
        self.ownership(path).is_some()
    }

    /// Writes a file durably. A crash leaves either the old or the new contents.
    pub fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let partial = path.with_extension(format!("{}.partial", std::process::id()));
        self.write(&partial, bytes)?;
        self.sync(&partial)?;

        self.rename(&partial, path)?;
        self.sync_parent(path)
    }

    /// Removes a file so that no power loss brings it back.
    pub(crate) fn remove_durably(&self, path: &Path) -> io::Result<()> {
        self.remove(path)?;
        match self.sync_parent(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            synced => synced,
        }
    }

    /// Writes the creation or removal of `path` to the disk.
    pub(crate) fn sync_parent(&self, path: &Path) -> io::Result<()> {
        path.parent()
            .map_or(Ok(()), |directory| self.sync(directory))
    }

    pub(crate) fn read_text(&self, path: &Path) -> io::Result<String> {
        String::from_utf8(self.read(path)?).map_err(|_| io::ErrorKind::InvalidData.into())
    }
}

/// The file system of the operating system.
#[derive(Default)]
#[non_exhaustive]
pub struct HostFileSystem;

#[expect(clippy::disallowed_methods, reason = "this implements the port")]
impl FileSystem for HostFileSystem {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path)
    }

    fn list(&self, directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        entries
            .filter_map(|entry| entry.file_name().into_string().ok())
            .collect()
    }

    fn ownership(&self, path: &Path) -> Option<FileOwnership> {
        let file = fs::metadata(path).ok()?;
        Some(FileOwnership::new(file.uid(), file.mode() & 0o777))
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn restrict(&self, directory: &Path) -> io::Result<()> {
        fs::set_permissions(directory, fs::Permissions::from_mode(0o700))
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        File::options()
            .write(true)
            .mode(0o600)
            .create(true)
            .truncate(true)
            .open(path)?
            .write_all(bytes)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let removed = if path.is_dir() {
            fs::remove_dir_all(path)
        } else {
            fs::remove_file(path)
        };

        match removed {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }
}
