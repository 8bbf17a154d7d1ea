//! The files of a commit, as a git client provides them.

use std::collections::BTreeMap;
use std::io::{self, Write};

use crate::hash::sha256_hex;
use crate::manifest::project_files::FileError;

const LINK_MODE: u32 = 0o120_000;
const SUBMODULE_MODE: u32 = 0o160_000;
const LFS_POINTER: &[u8] = b"version https://git-lfs";

/// The files of one commit. The methods block.
pub trait CommitFiles: Send + Sync {
    /// Returns the ID of the commit.
    fn id(&self) -> &str;

    /// Returns all files, links and submodules, by their path from the repository's root.
    fn entries(&self) -> &BTreeMap<String, TreeEntry>;

    /// Returns the contents of one of the entries.
    fn read(&self, path: &str) -> Result<Vec<u8>, FileError>;

    /// Returns the first line of the message.
    fn subject(&self) -> String {
        String::new()
    }

    /// Returns the name of the author.
    fn author(&self) -> String {
        String::new()
    }

    /// Returns a hash of the contents of one of the entries.
    fn object_id(&self, path: &str) -> Result<String, FileError> {
        Ok(sha256_hex(&self.read(path)?))
    }

    /// Writes a build context as a tar archive.
    fn write_context(&self, _context: &CommitContext, _output: &mut dyn Write) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// The files of a commit that a build can see.
#[derive(Clone, Debug, Default)]
pub struct CommitContext {
    /// The directory in the repository with a final slash, or empty for its root.
    pub directory: String,
    /// By their paths below that directory.
    pub entries: BTreeMap<String, TreeEntry>,
    /// The Dockerfile, unless it is one of the entries.
    pub added_dockerfile: Option<Vec<u8>>,
    /// True if a `.env` would be one of the entries, and is not committed.
    pub(super) lacks_env: bool,
}

/// A file, link or submodule of a commit.
#[derive(Clone, Copy, Debug)]
pub struct TreeEntry {
    pub(super) mode: u32,
    pub(super) size: u64,
}

impl TreeEntry {
    /// Creates an entry with git's mode, such as `0o100644`, and its size in bytes.
    pub fn new(mode: u32, size: u64) -> Self {
        Self { mode, size }
    }

    /// Returns the permissions, as a checkout would have them.
    pub fn permissions(self) -> u32 {
        if self.is_link() {
            0o777
        } else {
            self.mode & 0o777
        }
    }

    /// Returns true for a symbolic link, whose contents are its target.
    pub fn is_link(self) -> bool {
        self.mode == LINK_MODE
    }

    pub(super) fn require_file(self, path: &str) -> Result<(), FileError> {
        match self.mode {
            LINK_MODE => Err(unsupported(path, "a symbolic link")),
            SUBMODULE_MODE => Err(unsupported(path, "a submodule")),
            _ => Ok(()),
        }
    }
}

/// Rejects a file whose contents begin like a pointer of Git LFS.
///
/// # Errors
///
/// Returns the reason, with the path.
pub fn reject_lfs_pointer(path: &str, start: &[u8]) -> Result<(), FileError> {
    if start.starts_with(LFS_POINTER) {
        return Err(unsupported(path, "stored with Git LFS"));
    }
    Ok(())
}

fn unsupported(path: &str, kind: &str) -> FileError {
    FileError::Other(format!("{path} is {kind}, which a source cannot read"))
}
