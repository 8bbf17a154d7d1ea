//! Reads and writes one repository.
//!
//! The packs are the truth, and the index files are a cache of their headers: [`Index::load`]
//! compares the two. A blob therefore counts as stored only if its pack exists and has the right
//! size, and the packs of an interrupted upload are used by the next one.

mod folder;
mod index;
mod locks;
mod prune;
mod reader;
mod repair;
mod trees;
mod writer;

use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::ports::volume_worker::{JobFailure, JobFailureKind, JobRequest};
use serde::de::DeserializeOwned;

use crate::failure::{JobResult, damaged, unless_damaged};
use crate::format::chunker::Chunker;
use crate::format::config::{Config, key_file};
use crate::format::crypto::Key;
use crate::format::id::Id;
use crate::format::snapshot::SnapshotFile;
use crate::parallel;
use folder::FileKind;
pub(crate) use folder::RepositoryFolder;
pub use folder::{CallError, FileCalls};
pub(crate) use index::Index;
pub(crate) use prune::prune;
pub(crate) use reader::BlobReader;
pub(crate) use repair::{heal, repair};
pub(crate) use trees::{load_deployment, load_volume, store_volume};
pub(crate) use writer::BlobWriter;

/// Number of files that are tried to distinguish a wrong password from a damaged configuration.
const PASSWORD_TRIALS: usize = 3;

/// A repository whose key is known to be right.
pub(crate) struct Repository {
    folder: RepositoryFolder,
    password: String,
    key: Key,
    /// True if other programs can open the repository, and several nodes may write.
    is_shared: bool,
    /// `None` if the file is missing or damaged. Only writers need it.
    config: Option<Config>,
}

impl Repository {
    /// Returns a repository that [`Self::make_writable`] creates.
    pub(crate) fn new(folder: RepositoryFolder, request: &JobRequest) -> Self {
        Self {
            folder,
            password: request.password.clone(),
            key: Key::derive(&request.password),
            is_shared: request.is_shared,
            config: None,
        }
    }

    /// Opens a repository that exists.
    pub(crate) fn open(folder: RepositoryFolder, request: &JobRequest) -> JobResult<Self> {
        let mut repository = Self::new(folder, request);
        let config = repository.folder.read_config()?;
        let mut exists = config.is_some();

        repository.config = config.and_then(|sealed| repository.key.decode_file(&sealed));
        if repository.config.is_some() {
            return Ok(repository);
        }

        for kind in [FileKind::Snapshot, FileKind::Index] {
            for (id, _) in repository.folder.list(kind)?.iter().take(PASSWORD_TRIALS) {
                exists = true;
                if repository
                    .key
                    .decrypt(&repository.folder.read(kind, *id)?)
                    .is_some()
                {
                    return Ok(repository);
                }
            }
        }

        Err(if exists {
            JobFailure::new(
                JobFailureKind::WrongPassword,
                "cannot decrypt the backups; set their password with `jaco backup store \
                 --password-file`",
            )
        } else {
            let message = if request.is_shared {
                "this node does not see the backups; is the store mounted on it?"
            } else {
                "the copy is missing from the node's data directory"
            };
            JobFailure::new(JobFailureKind::NoRepository, message)
        })
    }

    /// Writes the configuration and the key file if they are missing. Returns the chunker.
    pub(crate) fn make_writable(&mut self) -> JobResult<Chunker> {
        self.require_unlocked()?;

        if self.config.is_none() {
            let config = Config::generate();
            self.folder.write_config(&config.encode(&self.key))?;
            self.config = Some(config);
        }
        if self.is_shared && self.folder.list(FileKind::Key)?.is_empty() {
            self.folder
                .write(FileKind::Key, &key_file(&self.password))?;
        }

        let chunker = self.config.as_ref().and_then(Config::chunker);
        chunker.ok_or_else(|| damaged("its configuration is invalid"))
    }

    pub(crate) fn snapshot(&self, id: &str) -> JobResult<SnapshotFile> {
        self.read_file(FileKind::Snapshot, parse_snapshot_id(id)?)
    }

    /// Reads all snapshots. Each has its own result.
    pub(crate) fn snapshots(&self) -> JobResult<Vec<(Id, JobResult<SnapshotFile>)>> {
        let files = self.folder.list(FileKind::Snapshot)?;
        parallel::map(files.into_iter(), |(id, _)| {
            Ok((id, self.read_file(FileKind::Snapshot, id)))
        })
    }

    /// Returns the snapshots whose files are intact, oldest first.
    pub(crate) fn describe_snapshots(&self) -> JobResult<Vec<VolumeSnapshot>> {
        let mut described = Vec::new();
        for (id, snapshot) in self.snapshots()? {
            described.extend(unless_damaged(snapshot)?.map(|snapshot| snapshot.describe(id)));
        }

        described.sort_by_key(|snapshot| snapshot.at);
        Ok(described)
    }

    /// Writes the file of a snapshot, whose data must be stored already.
    pub(crate) fn publish(&self, snapshot: &SnapshotFile) -> JobResult<VolumeSnapshot> {
        let sealed = self.key.encode_file(snapshot);
        let id = self.folder.write(FileKind::Snapshot, &sealed)?;

        // A prune that has just begun may have missed this snapshot, and would delete its data.
        if let Err(locked) = self.require_unlocked() {
            self.folder.remove(FileKind::Snapshot, id)?;
            return Err(locked);
        }
        Ok(snapshot.describe(id))
    }

    /// Fails while restic has an exclusive lock.
    pub(crate) fn require_unlocked(&self) -> JobResult<()> {
        if self.is_shared && locks::is_locked(&self.folder, &self.key, jiff::Timestamp::now()) {
            return Err(JobFailure::other(
                "restic has locked the repository; wait for it to end, or run `restic unlock`",
            ));
        }
        Ok(())
    }

    /// Returns `deployment.json` of a snapshot.
    pub(crate) fn deployment(&self, id: &str) -> JobResult<String> {
        let snapshot = self.snapshot(id)?;
        let index = Index::load(self)?;
        let text = load_deployment(BlobReader::new(self, &index), snapshot.tree)?;
        text.ok_or_else(|| JobFailure::other("the snapshot describes no deployment"))
    }

    fn read_file<T: DeserializeOwned>(&self, kind: FileKind, id: Id) -> JobResult<T> {
        let sealed = self.folder.read(kind, id)?;
        let decoded = self.key.decode_file(&sealed);
        let intact = decoded.filter(|_| Id::of(&sealed) == id);
        intact.ok_or_else(|| wrong_contents(kind, id))
    }
}

fn parse_snapshot_id(id: &str) -> JobResult<Id> {
    Id::parse(id).ok_or_else(|| JobFailure::other(format!("{id:?} is not the ID of a snapshot")))
}

fn wrong_contents(kind: FileKind, id: Id) -> JobFailure {
    damaged(format_args!("{} has the wrong contents", kind.path(id)))
}
