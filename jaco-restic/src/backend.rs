//! Maps the files of a repository to file calls, in restic's layout.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use jaco_core::ports::volume_copies::{FileCall, FileListing};
use parking_lot::Mutex;
use rustic_core::{
    BytesList, ErrorKind, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend,
};

/// Carries out file calls, blocking the thread.
pub(crate) trait FileCalls: Send + Sync + 'static {
    fn call(&self, call: FileCall, data: &[Bytes]) -> io::Result<Vec<u8>>;
}

/// A repository in which new snapshots stay in memory until they are published.
pub(crate) struct StagingBackend {
    files: Arc<dyn FileCalls>,
    root: String,
    unpublished: Mutex<BTreeMap<Id, Bytes>>,
}

impl StagingBackend {
    pub(crate) fn new(files: Arc<dyn FileCalls>, root: String) -> Self {
        Self {
            files,
            root,
            unpublished: Mutex::default(),
        }
    }

    /// Stores one of the new snapshots, and drops the others.
    pub(crate) fn publish(&self, id: &Id) -> RusticResult<()> {
        let snapshot = std::mem::take(&mut *self.unpublished.lock()).remove(id);
        let unknown = || RusticError::new(ErrorKind::Internal, "no snapshot was prepared");
        let call = FileCall::Write(self.path(FileType::Snapshot, id));
        self.call(call, &[snapshot.ok_or_else(unknown)?]).map(drop)
    }

    fn path(&self, kind: FileType, id: &Id) -> String {
        let (root, folder, id) = (&self.root, kind.dirname(), id.to_hex());
        let id = id.as_str();
        match kind {
            FileType::Config => format!("{root}/{folder}"),
            FileType::Pack => format!("{root}/{folder}/{}/{id}", &id[..2]),
            _ => format!("{root}/{folder}/{id}"),
        }
    }

    fn call(&self, call: FileCall, data: &[Bytes]) -> RusticResult<Bytes> {
        let answer = self.files.call(call, data).map(Bytes::from);
        answer.map_err(|error| RusticError::with_source(ErrorKind::Backend, "no answer", error))
    }
}

impl ReadBackend for StagingBackend {
    fn location(&self) -> String {
        self.root.clone()
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        let folder = format!("{}/{}", self.root, kind.dirname());
        let listing: FileListing = serde_json::from_slice(&self.call(FileCall::List(folder), &[])?)
            .map_err(|error| RusticError::with_source(ErrorKind::Backend, "bad listing", error))?;
        let files = listing.iter().filter_map(|(path, size)| {
            let name = path.rsplit('/').next()?;
            let id = match kind {
                FileType::Config => (name == kind.dirname()).then(Id::default)?,
                _ => name.parse().ok()?,
            };
            Some((id, u32::try_from(*size).ok()?))
        });
        let mut files: Vec<_> = files.collect();
        if kind == FileType::Snapshot {
            let unpublished = self.unpublished.lock();
            files.extend(unpublished.iter().map(|(id, it)| (*id, it.len() as u32)));
        }
        Ok(files)
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        let unpublished = self.unpublished.lock().get(id).cloned();
        unpublished.map_or_else(
            || self.call(FileCall::Read(self.path(kind, id), None), &[]),
            Ok,
        )
    }

    fn read_partial(
        &self,
        kind: FileType,
        id: &Id,
        _cacheable: bool,
        offset: u32,
        length: u32,
    ) -> RusticResult<Bytes> {
        let range = Some((offset.into(), length));
        self.call(FileCall::Read(self.path(kind, id), range), &[])
    }

    fn warmup_path(&self, kind: FileType, id: &Id) -> String {
        self.path(kind, id)
    }
}

impl WriteBackend for StagingBackend {
    fn write_bytes(&self, kind: FileType, id: &Id, _: bool, data: BytesList) -> RusticResult<()> {
        if kind == FileType::Snapshot {
            let bytes = data.slice().concat().into();
            self.unpublished.lock().insert(*id, bytes);
            return Ok(());
        }
        let call = FileCall::Write(self.path(kind, id));
        self.call(call, data.slice()).map(drop)
    }

    fn remove(&self, kind: FileType, id: &Id, _cacheable: bool) -> RusticResult<()> {
        let call = FileCall::Remove(self.path(kind, id));
        self.call(call, &[]).map(drop)
    }
}
