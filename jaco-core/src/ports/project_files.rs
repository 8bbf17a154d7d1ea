//! The files next to a manifest, which the client reads while it resolves the manifest (spec 02).

/// Reads the files that `jaco.yaml` and the compose file refer to. Only the client uses it; a
/// daemon gets everything in a bundle.
///
/// Paths in manifests are joined with the directory of the file that contains them, so relative
/// ones start at the process's working directory. Nothing is written, and asking twice gives the
/// same answer or an error. `~` is the user's home directory. Not async: a client has nothing else
/// to do.
pub trait ProjectFiles {
    /// The bytes of a file; links are followed.
    fn read(&self, path: &str) -> Result<Vec<u8>, FileError>;

    /// The regular files under a directory, recursively and in path order, or the file itself.
    /// Links are followed; anything that is neither file nor directory is an error.
    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError>;

    /// A variable of the process's environment, for `environment:` sources of secrets and
    /// configs. Never used for interpolation.
    fn variable(&self, name: &str) -> Option<String>;

    /// Returns the absolute path with every link resolved and `/` between names. `None` if nothing
    /// is there, or if these files have no links.
    fn real_path(&self, _path: &str) -> Option<String> {
        None
    }
}

/// One file of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedFile {
    /// Relative to the listed path with `/` between names; empty when the path is a file.
    pub path: String,
    /// Permission bits.
    pub mode: u32,
    /// Bytes.
    pub size: u64,
}

/// Why a file could not be read; each reads as the reason behind a path.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// Nothing is there.
    #[error("no such file or directory")]
    NotFound,
    /// The user may not read it.
    #[error("permission denied")]
    PermissionDenied,
    /// Anything else, in the words of the system.
    #[error("{0}")]
    Other(String),
}
