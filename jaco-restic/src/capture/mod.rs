//! Takes a snapshot of a volume.
//!
//! A capture holds the volume's entries as they were last read, beginning with those of the newest
//! snapshot. Each pass lists the volume and reads only the files whose inode, ctime or other
//! metadata differ. The invariant is that **any write that a read has missed changes the ctime that
//! was recorded for it** (see `read`). If a later listing shows no difference, the entries
//! therefore describe the volume at one instant.
//!
//! A database under load is copied like this:
//!
//! 1. `draft` uploads its files while they change, and records a hash of each block.
//! 2. `recheck` finds that they have changed, so the daemon pauses the containers.
//! 3. `freeze` clones the files, or saves the blocks whose hash differs. The containers resume.
//! 4. `seal` uploads the frozen contents and the trees, and `commit` publishes the snapshot.

pub(crate) mod block_hashes;
mod freeze;
mod read;
mod scan;
mod scratch;
mod thaw;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::ports::volume_worker::JobFailure;
use jaco_core::ports::volume_worker::SnapshotLabel;

use crate::failure::{JobResult, Warnings, shown};
use crate::format::chunker::Chunker;
use crate::format::pack::BlobKind;
use crate::format::snapshot::SnapshotFile;
use crate::repository::{
    BlobReader, BlobWriter, Index, Repository, heal, load_volume, store_volume,
};
use crate::tree::{Entry, RootIds};
use block_hashes::BlockHashes;
use freeze::{Freezer, FrozenFile, LARGE_FILE_BYTES};
use read::{FileReader, ReadOutcome};
use scan::{Pass, VolumeFiles};
use scratch::Scratch;
use thaw::Thawer;

/// The age up to which a change suggests that a file will change again before the pause.
const BUSY_AGE: Duration = Duration::from_secs(1);
/// The age from which a draft is repeated before the pause, since too many blocks may differ.
const MAX_DRAFT_AGE: Duration = Duration::from_secs(60);

/// A snapshot that is being taken.
pub(crate) struct Capture {
    repository: Repository,
    index: Index,
    chunker: Chunker,
    files: VolumeFiles,
    scratch: Scratch,
    origin: String,
    root_ids: RootIds,
    entries: Vec<Entry>,
    /// The start of the draft.
    drafted_at: Instant,
    /// Present if a pause follows, and files cannot be cloned during it.
    block_hashes: Option<BlockHashes>,
    /// The files whose entries do not have their contents yet.
    frozen: Vec<FrozenFile>,
    added_bytes: u64,
    sealed: Option<SnapshotFile>,
}

impl Capture {
    /// Starts from the newest snapshot that `origin` has taken, as far as that can be read.
    pub(crate) fn begin(
        mut repository: Repository,
        root: PathBuf,
        scratch: PathBuf,
        origin: &str,
        root_ids: RootIds,
    ) -> JobResult<Self> {
        let chunker = repository.make_writable()?;
        let mut index = Index::load(&repository)?;
        let mut entries = parent_entries(&repository, &mut index, origin)?;

        // A pack that cannot be healed remains unused, which is all that this snapshot needs.
        let _ = heal(&repository, &mut index);
        entries.retain(|entry| {
            let mut chunks = entry.chunks.iter();
            chunks.all(|chunk| index.has(BlobKind::Data, chunk.id))
        });

        Ok(Self {
            repository,
            index,
            chunker,
            files: VolumeFiles::new(root)?,
            scratch: Scratch::new(scratch),
            origin: origin.to_owned(),
            root_ids,
            entries,
            drafted_at: Instant::now(),
            block_hashes: None,
            frozen: Vec::new(),
            added_bytes: 0,
            sealed: None,
        })
    }

    /// Reads each changed file once.
    pub(crate) fn draft(&mut self, precedes_pause: bool) -> JobResult<()> {
        let will_clone = precedes_pause && self.scratch.can_clone_from(&self.files.root);
        self.block_hashes = (precedes_pause && !will_clone).then(BlockHashes::new);
        self.drafted_at = Instant::now();

        // A busy file would be uploaded now, and again from its clone.
        let mut scan = self.files.scan(&self.entries)?;
        scan.defer(|current, _| {
            let is_busy = current.changed.is_some_and(|time| time.age() < BUSY_AGE);
            will_clone && is_busy && current.size >= LARGE_FILE_BYTES
        });
        self.read(scan.into_pass(), false).map(drop)
    }

    /// Reads the changed files of containers that will not be paused. Warns of each file of which
    /// no read returned a version that has existed.
    pub(crate) fn read_live(&mut self, warnings: &Warnings) -> JobResult<()> {
        let mut outcomes = self.read(self.files.scan(&self.entries)?.into_pass(), true)?;

        // A file that has vanished since the listing may have a new name.
        if outcomes
            .iter()
            .any(|(_, read)| *read == ReadOutcome::Vanished)
        {
            outcomes = self.read(self.files.scan(&self.entries)?.into_pass(), true)?;
        }

        for (path, _) in outcomes
            .iter()
            .filter(|(_, read)| *read == ReadOutcome::Torn)
        {
            warnings.add(format!(
                "{} kept changing while it was read, so its copy may be inconsistent",
                shown(path)
            ));
        }
        Ok(())
    }

    /// Reads the changed files of containers that are paused or stopped.
    pub(crate) fn read_still(&mut self) -> JobResult<()> {
        self.read(self.files.scan(&self.entries)?.into_pass(), false)?;
        self.require_unchanged()
    }

    /// Returns true if the volume differs from the draft. In that case, it also reads the files
    /// that [`Self::freeze`] would have to save in full.
    pub(crate) fn recheck(&mut self) -> JobResult<bool> {
        if self.files.matches(&self.entries)? {
            return Ok(false);
        }
        // Another read would move the entries that the frozen files refer to.
        if !self.frozen.is_empty() {
            return Ok(true);
        }

        let is_recent = self.drafted_at.elapsed() < MAX_DRAFT_AGE;
        let mut scan = self.files.scan(&self.entries)?;
        let deferred = scan.defer(|current, earlier| match &self.block_hashes {
            Some(hashes) => is_recent && hashes.covers(earlier),
            None => current.size >= LARGE_FILE_BYTES,
        });
        self.read(scan.into_pass(), false)?;

        // Cloning a file first writes its changed pages to disk, which need not wait for the pause.
        if self.block_hashes.is_none() {
            deferred.iter().for_each(|path| self.files.flush(path));
        }
        Ok(true)
    }

    /// Saves the changes since the draft on the local disk.
    pub(crate) fn freeze(&mut self) -> JobResult<()> {
        let scan = self.files.scan(&self.entries)?;
        let freeze = |writer: &BlobWriter<'_>, _: &Index| {
            let freezer = Freezer {
                files: &self.files,
                scratch: &self.scratch,
                block_hashes: self.block_hashes.as_ref(),
                writer,
            };
            freezer.freeze(scan)
        };
        let (frozen, added) = BlobWriter::run(&self.repository, &mut self.index, freeze)?;

        (self.entries, self.frozen) = frozen;
        self.added_bytes += added;
        self.require_unchanged()
    }

    /// Uploads the frozen files and the trees.
    pub(crate) fn seal(&mut self, label: &SnapshotLabel, warnings: &Warnings) -> JobResult<()> {
        for entry in &self.entries {
            let mut attributes = entry.attributes.iter();
            if attributes.any(|attribute| attribute.name.to_str().is_none()) {
                warnings.add(format!(
                    "the name of an attribute of {} is not UTF-8, so the copy changes it",
                    shown(&entry.path)
                ));
            }
        }

        let store = |writer: &BlobWriter<'_>, index: &Index| {
            let thawer = Thawer {
                files: &self.files,
                scratch: &self.scratch,
                block_hashes: self.block_hashes.as_ref(),
                chunker: &self.chunker,
                reader: BlobReader::new(&self.repository, index),
                writer,
            };
            thawer.thaw(std::mem::take(&mut self.frozen), &mut self.entries)?;
            store_volume(writer, &self.entries, label.deployment.as_deref())
        };
        let (tree, added) = BlobWriter::run(&self.repository, &mut self.index, store)?;
        self.added_bytes += added;
        self.scratch.clear();
        self.index.save(&self.repository)?;

        let mut snapshot = SnapshotFile::new(tree, label.at, &self.origin);
        snapshot.migrations.clone_from(&label.migrations);
        snapshot.wal.clone_from(&label.wal);
        snapshot.set_tags(label.is_replaced, self.root_ids);
        let sizes = self.entries.iter().map(|entry| entry.stat.size);
        let description = label.deployment.as_deref().map_or(0, str::len);
        snapshot.summary.total_bytes_processed = sizes.sum::<u64>() + description as u64;
        snapshot.summary.data_added_packed = self.added_bytes;
        self.sealed = Some(snapshot);
        Ok(())
    }

    /// Publishes the sealed snapshot.
    pub(crate) fn commit(&self) -> JobResult<VolumeSnapshot> {
        let snapshot = self.sealed.as_ref();
        let snapshot = snapshot.ok_or_else(|| JobFailure::other("the snapshot is not complete"))?;

        self.repository.require_unlocked()?;
        self.index.require_packs(&self.repository)?;
        self.repository.publish(snapshot)
    }

    /// Reads the files of a pass. Returns the paths of those that vanished or were torn.
    fn read(
        &mut self,
        pass: Pass,
        rereads_changed: bool,
    ) -> JobResult<Vec<(PathBuf, ReadOutcome)>> {
        self.entries = Vec::new();
        let read = |writer: &BlobWriter<'_>, _: &Index| {
            let reader = FileReader {
                files: &self.files,
                chunker: &self.chunker,
                block_hashes: self.block_hashes.as_ref(),
                writer,
                rereads_changed,
            };
            reader.read_all(pass)
        };
        let ((entries, outcomes), added) =
            BlobWriter::run(&self.repository, &mut self.index, read)?;

        self.entries = entries;
        self.added_bytes += added;
        Ok(outcomes)
    }

    /// Fails unless the entries show the volume at one instant. This holds whether or not the
    /// containers were really paused.
    fn require_unchanged(&self) -> JobResult<()> {
        let is_unchanged = self.files.matches(&self.entries)?;
        is_unchanged.ok_or_else(changed_while_still)
    }
}

fn changed_while_still() -> JobFailure {
    JobFailure::other("the files changed while their containers were paused or stopped")
}

/// Returns the readable entries of the newest snapshot that `origin` has taken.
///
/// Snapshots without root IDs are ignored: the worker that wrote them could record new metadata
/// with old contents.
fn parent_entries(
    repository: &Repository,
    index: &mut Index,
    origin: &str,
) -> JobResult<Vec<Entry>> {
    let snapshots = repository.snapshots()?.into_iter();
    let parent = snapshots
        .filter_map(|(_, snapshot)| snapshot.ok())
        .filter(|snapshot| snapshot.hostname == origin && snapshot.root_ids().is_some())
        .max_by_key(SnapshotFile::at);
    let Some(parent) = parent else {
        return Ok(Vec::new());
    };

    let volume = load_volume(BlobReader::new(repository, index), parent.tree)?;
    index.distrust_trees(&volume.unreadable_trees);
    Ok(volume.entries)
}
