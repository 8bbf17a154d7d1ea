//! Turns a snapshot into a volume.
//!
//! The invariant is that **a volume's data is removed only after its replacement has been
//! verified**, and that no existing file is ever written to. `prepare` unpacks a snapshot into a
//! new tree, reads it back, flushes it and then records that it is prepared. `switch` exchanges
//! that tree with the volume's directory.
//!
//! A move prepares twice: a snapshot of the running service, and then one of the stopped service.
//! The second tree takes the unchanged files of the first as hard links, and the unchanged chunks
//! of the other files as copies.

mod export;
pub(crate) mod flush;
pub(crate) mod pieces;
mod place;
mod plan;
mod switch;
pub(crate) mod unpack;
mod verify;

use std::path::Path;

use jaco_core::ports::volume_worker::{JobFailure, JobFailureKind};

use crate::disk::DiskSpace;
use crate::failure::{IoContext, JobResult, Warnings};
use crate::format::chunker::ZERO_CHUNK;
use crate::format::id::Id;
use crate::format::pack::BlobKind;
use crate::parallel;
use crate::repository::{BlobReader, Index, Repository, load_deployment, load_volume};
use crate::tree::{Entry, RootIds, attributes};
use flush::flushing;
pub(crate) use place::VolumePlace;
use place::{Phase, PreparedRecord, Stage};
use plan::{EarlierTree, UnpackPlan};

const MB: u64 = 1_000_000;

/// A snapshot whose trees have been read, and whose chunks are all in the index.
pub(crate) struct Restore<'a> {
    repository: Repository,
    index: Index,
    id: String,
    root_tree: Id,
    entries: Vec<Entry>,
    warnings: &'a Warnings,
}

impl<'a> Restore<'a> {
    /// Reads a snapshot for a host whose containers have `root_ids`.
    pub(crate) fn load(
        repository: Repository,
        id: &str,
        root_ids: RootIds,
        warnings: &'a Warnings,
    ) -> JobResult<Self> {
        let snapshot = repository.snapshot(id)?;
        let index = Index::load(&repository)?;
        let reader = BlobReader::new(&repository, &index);
        let mut entries = load_volume(reader, snapshot.tree)?.complete()?;

        if let Some(source) = snapshot.root_ids().filter(|source| *source != root_ids) {
            for entry in &mut entries {
                source.translate(root_ids, entry);
            }
        }
        Ok(Self {
            repository,
            index,
            id: id.to_owned(),
            root_tree: snapshot.tree,
            entries,
            warnings,
        })
    }

    /// Reads every chunk and checks its hash. Returns the bytes that are not holes.
    pub(crate) fn verify_stored(&self) -> JobResult<u64> {
        load_deployment(self.reader(), self.root_tree)?;

        let mut chunks = self.entries.iter().flat_map(|entry| &entry.chunks);
        if chunks.any(|chunk| chunk.id == *ZERO_CHUNK) {
            self.reader().read(BlobKind::Data, *ZERO_CHUNK)?;
        }

        let plan = UnpackPlan::new(&self.entries, None);
        let sizes = parallel::map(pieces::data_batches(plan.new_files()), |batch| {
            let mut bytes = 0;
            pieces::download(self.reader(), &batch, |piece, data| {
                let runs = pieces::data_runs(piece.offset, data);
                bytes += runs.iter().map(|run| run.len() as u64).sum::<u64>();
                Ok(())
            })?;
            Ok(bytes)
        })?;
        Ok(sizes.into_iter().sum())
    }

    /// Fails unless the volume is equal to the snapshot.
    pub(crate) fn compare(&self, place: &VolumePlace) -> JobResult<()> {
        let plan = UnpackPlan::new(&self.entries, None);
        verify::verify(&place.data, &plan, self.warnings)
    }

    /// Unpacks and verifies the snapshot, and leaves the volume's data alone.
    pub(crate) fn prepare(&self, place: &VolumePlace) -> JobResult<()> {
        let record = place.record()?;
        if record
            .as_ref()
            .is_some_and(|record| self.is_switched(place, record))
        {
            return Ok(());
        }

        let earlier = record.and_then(|record| self.earlier_entries(place, &record));
        let stage = place.choose_stage()?;
        let earlier = place.set_aside(&stage, earlier.is_some())?.zip(earlier);
        let earlier = earlier.map(|(verified_at, entries)| EarlierTree {
            root: stage.earlier_tree(),
            entries,
            verified_at,
        });

        let prepared = self.fill(&stage, earlier.as_ref());
        let recorded = prepared.and_then(|()| place.record_prepared(&stage, &self.id));
        if recorded.is_err() {
            // The failure to report is the first one.
            drop(place.drop_prepared());
        }
        recorded
    }

    /// Verifies the snapshot, and then replaces the volume's data in place.
    pub(crate) fn overwrite(&self, place: &VolumePlace) -> JobResult<()> {
        place.require_removable()?;
        let needed = self.verify_stored()?;
        place.drop_prepared()?;

        let available = disk_space(&place.data)?.available + place.occupied_bytes()?;
        if needed > available {
            return Err(JobFailure::other(format!(
                "the snapshot needs {} MB, but the disk has only {} MB without the volume's data",
                needed.div_ceil(MB),
                available / MB
            )));
        }

        let replace = || {
            place.remove_data()?;
            attributes::clear(&place.data);
            let plan = UnpackPlan::new(&self.entries, None);
            unpack::unpack(&place.data, &plan, self.reader())?;
            verify::verify(&place.data, &plan, self.warnings)
        };
        flushing(&place.data, replace).map_err(|failure| match failure.kind {
            // That kind promises that the data is unchanged.
            JobFailureKind::NoRoom => JobFailure::other(failure.message),
            _ => failure,
        })
    }

    fn reader(&self) -> BlobReader<'_> {
        BlobReader::new(&self.repository, &self.index)
    }

    /// Returns true if a switch inside the volume has begun or ended with this snapshot. The volume
    /// is no longer empty then, so the snapshot could not be prepared again.
    fn is_switched(&self, place: &VolumePlace, record: &PreparedRecord) -> bool {
        record.snapshot == self.id
            && match record.phase {
                Phase::Prepared => false,
                Phase::Moving => true,
                Phase::Moved => self.compare(place).is_ok(),
            }
    }

    /// Returns the entries of the tree that is prepared, if it and its snapshot still exist.
    fn earlier_entries(&self, place: &VolumePlace, record: &PreparedRecord) -> Option<Vec<Entry>> {
        place.prepared_tree(record)?;
        let snapshot = self.repository.snapshot(&record.snapshot).ok()?;
        Some(load_volume(self.reader(), snapshot.tree).ok()?.entries)
    }

    fn fill(&self, stage: &Stage, earlier: Option<&EarlierTree>) -> JobResult<()> {
        let mut plan = UnpackPlan::new(&self.entries, earlier);
        if require_room(stage, &plan).is_err() {
            stage.remove_earlier_tree()?;
            plan = UnpackPlan::new(&self.entries, None);
            require_room(stage, &plan)?;
        }

        let tree = stage.create_tree()?;
        flushing(&tree, || {
            unpack::unpack(&tree, &plan, self.reader())?;
            stage.remove_earlier_tree()?;
            verify::verify(&tree, &plan, self.warnings)
        })
    }
}

fn require_room(stage: &Stage, plan: &UnpackPlan<'_>) -> JobResult<()> {
    let space = disk_space(&stage.directory)?;
    let needed = plan.needed_bytes();
    let inodes = plan.created().count() as u64;

    let shortage = if needed > space.spare() {
        format!(
            "{} MB, but the disk has only {} MB to spare",
            needed.div_ceil(MB),
            space.spare() / MB
        )
    } else if let Some(free) = space.free_inodes.filter(|free| *free < inodes) {
        format!("{inodes} inodes, but the disk has only {free}")
    } else {
        return Ok(());
    };
    let message = format!("unpacking the snapshot needs {shortage}");
    Err(JobFailure::new(JobFailureKind::NoRoom, message))
}

fn disk_space(path: &Path) -> JobResult<DiskSpace> {
    DiskSpace::of(path).or_cannot("read the free space of", Path::new(""))
}
