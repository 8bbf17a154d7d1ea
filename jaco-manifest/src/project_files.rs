//! The project files that the client reads while it resolves a manifest.

use super::bind_facts::BindOwners;
use super::bounds::MAX_CONTENTS;
use super::inputs::ProjectInputs;

/// Compose file names to look for next to `jaco.yaml`, in order of preference.
pub const COMPOSE_NAMES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];

/// Override file names, in order of preference. As under docker compose, the first existing file
/// is merged over the compose file, whichever name that has.
pub const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// Reads the files that `jaco.yaml` and the compose file refer to. They are on the client's
/// disk, or in the commit of a source.
///
/// Paths arrive joined with the directory of the manifest that contains them, so relative ones
/// start at the working directory. `~` is the user's home directory. Nothing is written, and a
/// repeated call returns the same result or an error. The methods block, since the client has no
/// concurrent work.
pub trait ProjectFiles {
    /// Reads a file, following symlinks. Fails before it reads more than `max_bytes`.
    fn read_up_to(&self, path: &str, max_bytes: usize) -> Result<Vec<u8>, FileError>;

    /// Reads a file that is not part of a large bind.
    fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
        self.read_up_to(path, MAX_CONTENTS)
    }

    /// Lists the regular files under a directory recursively in path order, or the file itself.
    /// Follows symlinks, and fails on anything that is neither a file nor a directory.
    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError>;

    /// Returns a process environment variable, for `environment:` sources of secrets and configs.
    fn variable(&self, name: &str) -> Option<String>;

    /// Returns the absolute path with all symlinks resolved and `/` as the separator. Returns
    /// `None` if the path does not exist or this implementation has no symlinks.
    fn real_path(&self, _path: &str) -> Option<String> {
        None
    }

    /// Returns the owner of a path, and with `is_recursive` those below it. Returns `None` if the
    /// path does not exist or this implementation has no owners.
    fn owners(&self, _path: &str, _is_recursive: bool) -> Option<BindOwners> {
        None
    }

    /// Returns the overlay, and the values that the client has collected from other sources.
    fn inputs(&self) -> Option<&ProjectInputs> {
        None
    }
}

/// A file in a directory listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedFile {
    /// The `/`-separated path relative to the listed directory, or empty if a file was listed.
    pub path: String,
    /// The Unix permission bits.
    pub mode: u32,
    /// The size in bytes.
    pub size: u64,
}

/// An error from reading a project file. Its message is meant to follow the path.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// The path does not exist.
    #[error("no such file or directory")]
    NotFound,
    /// The user is not allowed to read the path.
    #[error("permission denied")]
    PermissionDenied,
    /// The path is a directory, and a file was expected.
    #[error("it is a directory")]
    Directory,
    /// Any other failure, with the operating system's message.
    #[error("{0}")]
    Other(String),
}
