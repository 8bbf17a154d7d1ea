//! Maps the files of a repository to file calls, in restic's layout.

use std::sync::Arc;

use jaco_core::ports::volume_copies::{FileCall, FileListing};
use jaco_core::ports::volume_worker::{JobFailure, JobFailureKind};

use crate::failure::{JobResult, damaged};
use crate::format::id::Id;

const CONFIG: &str = "config";

/// The reason why a file call failed.
#[derive(Debug)]
pub enum CallError {
    /// The file does not exist.
    Missing,
    /// The disk has no room for the file.
    NoRoom(String),
    /// The store failed, which proves nothing about the file.
    Failed(String),
}

/// The files of repositories.
pub trait FileCalls: Send + Sync + 'static {
    /// Carries out a call, blocking the thread. `data` is the contents of a write.
    ///
    /// # Errors
    ///
    /// Fails if the file is missing or the store fails.
    fn call(&self, call: FileCall, data: &[u8]) -> Result<Vec<u8>, CallError>;
}

/// The kinds of files that are named after their hash.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileKind {
    Pack,
    Index,
    Snapshot,
    Key,
    Lock,
}

impl FileKind {
    fn folder(self) -> &'static str {
        match self {
            Self::Pack => "data",
            Self::Index => "index",
            Self::Snapshot => "snapshots",
            Self::Key => "keys",
            Self::Lock => "locks",
        }
    }

    /// Returns the path of a file in its repository.
    pub(super) fn path(self, id: Id) -> String {
        match self {
            Self::Pack => format!("{}/{id:.2}/{id}", self.folder()),
            _ => format!("{}/{id}", self.folder()),
        }
    }
}

/// The files of one repository.
pub(crate) struct RepositoryFolder {
    calls: Arc<dyn FileCalls>,
    root: String,
}

impl RepositoryFolder {
    pub(crate) fn new(calls: Arc<dyn FileCalls>, root: String) -> Self {
        Self { calls, root }
    }

    /// Returns the IDs and sizes of the files of a kind.
    pub(super) fn list(&self, kind: FileKind) -> JobResult<Vec<(Id, u64)>> {
        let listing = self.listing(kind.folder())?;
        let files = listing.iter().filter_map(|(path, size)| {
            let id = Id::parse(path.rsplit('/').next()?)?;
            Some((id, *size))
        });
        Ok(files.collect())
    }

    /// Reads a file without checking its hash.
    pub(super) fn read(&self, kind: FileKind, id: Id) -> JobResult<Vec<u8>> {
        self.call(|path| FileCall::Read(path, None), &kind.path(id), &[])
    }

    pub(super) fn read_part(&self, pack: Id, offset: u64, length: u32) -> JobResult<Vec<u8>> {
        let read = |path| FileCall::Read(path, Some((offset, length)));
        self.call(read, &FileKind::Pack.path(pack), &[])
    }

    pub(super) fn write(&self, kind: FileKind, data: &[u8]) -> JobResult<Id> {
        let id = Id::of(data);
        self.call(FileCall::Write, &kind.path(id), data)?;
        Ok(id)
    }

    pub(super) fn remove(&self, kind: FileKind, id: Id) -> JobResult<()> {
        self.call(FileCall::Remove, &kind.path(id), &[]).map(drop)
    }

    pub(super) fn read_config(&self) -> JobResult<Option<Vec<u8>>> {
        let listing = self.listing(CONFIG)?;
        let exists = listing.iter().any(|(path, _)| path.ends_with(CONFIG));

        let read = || self.call(|path| FileCall::Read(path, None), CONFIG, &[]);
        exists.then(read).transpose()
    }

    pub(super) fn write_config(&self, data: &[u8]) -> JobResult<()> {
        self.call(FileCall::Write, CONFIG, data).map(drop)
    }

    fn listing(&self, path: &str) -> JobResult<FileListing> {
        let json = self.call(FileCall::List, path, &[])?;
        serde_json::from_slice(&json)
            .map_err(|error| JobFailure::other(format!("the listing is invalid: {error}")))
    }

    fn call(
        &self,
        to_call: impl FnOnce(String) -> FileCall,
        path: &str,
        data: &[u8],
    ) -> JobResult<Vec<u8>> {
        let path = format!("{}/{path}", self.root);
        let call = to_call(path.clone());
        let is_read = matches!(call, FileCall::Read(..));

        self.calls.call(call, data).map_err(|error| match error {
            CallError::Missing if is_read => damaged(format_args!("{path} is missing")),
            CallError::Missing => JobFailure::other(format!("{path}: file not found")),
            CallError::NoRoom(reason) => JobFailure::new(JobFailureKind::NoRoom, reason),
            CallError::Failed(reason) => JobFailure::other(format!("{path}: {reason}")),
        })
    }
}
