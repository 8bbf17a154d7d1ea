//! The places of all blobs, according to the index files and the packs that really exist.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use jaco_core::ports::volume_worker::{JobFailure, JobFailureKind};

use super::Repository;
use super::folder::FileKind;
use crate::failure::{JobResult, damaged, unless_damaged};
use crate::format::id::Id;
use crate::format::pack::{self, BlobKind, IndexFile, IndexedPack, PackedBlob};
use crate::parallel;

/// The number of blobs from which an index file is complete.
const BLOBS_PER_FILE: usize = 20_000;
/// Number of small index files from which they are merged.
const MAX_SMALL_FILES: usize = 8;
/// The bytes at the end of a pack that usually include its header.
const HEADER_GUESS: u64 = 16 << 10;
/// Number of files that are read at a time. If none of them can be read, the store is down.
const FILES_PER_BATCH: usize = 8;

/// The states of a pack, from the best source of a blob to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PackState {
    Live,
    /// No snapshot used it at that time. It can be read, but may be deleted soon.
    Retired(jiff::Timestamp),
    /// Some of its blobs may still be intact.
    Damaged,
}

pub(super) struct Pack {
    pub(super) id: Id,
    /// The size of the file.
    pub(super) size: u64,
    pub(super) blobs: Vec<PackedBlob>,
    pub(super) state: PackState,
    /// The index file that lists it.
    pub(super) listed_in: Option<Id>,
}

#[derive(Default)]
pub(crate) struct Index {
    packs: BTreeMap<Id, Pack>,
    /// The best pack for each blob, and the blob's position in its list.
    places: HashMap<(BlobKind, Id), (Id, u32)>,
    /// The index files that [`Self::save`] replaces.
    stale_files: BTreeSet<Id>,
    /// The number of missing packs and damaged index files.
    pub(super) lost_files: u64,
    /// The failure to read a pack's header, because of which blobs may be unknown.
    unreadable: Option<JobFailure>,
}

impl Index {
    /// Reads the index files, and the headers of the packs that they do not list.
    pub(crate) fn load(repository: &Repository) -> JobResult<Self> {
        // Packs are written before their index file, so they must be listed after it.
        let files = repository.folder.list(FileKind::Index)?;
        let packs = repository.folder.list(FileKind::Pack)?;
        let sizes: HashMap<Id, u64> = packs.iter().copied().collect();

        let mut index = Self::default();
        for batch in files.chunks(FILES_PER_BATCH) {
            let read = |id, _| unless_damaged(repository.read_file(FileKind::Index, id));
            for ((id, _), file) in batch.iter().zip(read_batch(batch, read)?) {
                match file {
                    Ok(Some(file)) => index.add_file(*id, file, &sizes),
                    Ok(None) => index.note_loss(*id),
                    Err(_) => {}
                }
            }
        }

        let mut unlisted = packs;
        unlisted.retain(|(id, _)| !index.packs.contains_key(id));
        for batch in unlisted.chunks(FILES_PER_BATCH) {
            for pack in read_batch(batch, |id, size| read_header(repository, id, size))? {
                match pack {
                    Ok(pack) => drop(index.packs.insert(pack.id, pack)),
                    Err(failure) => index.unreadable = Some(failure),
                }
            }
        }

        index.find_places();
        Ok(index)
    }

    /// Returns true if a new snapshot may refer to a blob.
    pub(crate) fn has(&self, kind: BlobKind, id: Id) -> bool {
        let place = self.place(kind, id);
        place.is_some_and(|(pack, _)| pack.state == PackState::Live)
    }

    pub(super) fn place(&self, kind: BlobKind, id: Id) -> Option<(&Pack, &PackedBlob)> {
        let (pack, position) = self.places.get(&(kind, id))?;
        let pack = self.packs.get(pack)?;
        Some((pack, &pack.blobs[*position as usize]))
    }

    /// Returns the failure for a blob that has no place.
    pub(super) fn missing(&self, id: Id) -> JobFailure {
        let lost = || damaged(format_args!("blob {id:.12} is missing"));
        self.unreadable.clone().unwrap_or_else(lost)
    }

    pub(super) fn packs(&self) -> impl Iterator<Item = &Pack> + Send {
        self.packs.values()
    }

    /// Adds packs that have just been written.
    pub(super) fn add(&mut self, packs: Vec<Pack>) {
        for pack in packs {
            self.places.extend(places_in(&pack));
            self.packs.insert(pack.id, pack);
        }
    }

    pub(super) fn set_state(&mut self, ids: &[Id], state: PackState) {
        for id in ids {
            if let Some(pack) = self.packs.get_mut(id) {
                pack.state = state;
                self.stale_files.extend(pack.listed_in);
            }
        }
        if !ids.is_empty() {
            self.find_places();
        }
    }

    /// Stops new snapshots from using the packs of trees that could not be read.
    pub(crate) fn distrust_trees(&mut self, trees: &[Id]) {
        let places = trees
            .iter()
            .filter_map(|id| self.place(BlobKind::Tree, *id));
        let packs: Vec<Id> = places.map(|(pack, _)| pack.id).collect();
        self.set_state(&packs, PackState::Damaged);
    }

    /// Deletes packs from the repository.
    pub(super) fn delete(&mut self, repository: &Repository, ids: &[Id]) -> JobResult<()> {
        let removed: Vec<Pack> = ids.iter().filter_map(|id| self.packs.remove(id)).collect();
        if !removed.is_empty() {
            let files = removed.iter().filter_map(|pack| pack.listed_in);
            self.stale_files.extend(files);
            self.find_places();
        }

        parallel::for_each(ids.iter(), |id| {
            repository.folder.remove(FileKind::Pack, *id)
        })
    }

    /// Fails if a pack has been deleted since the index was loaded.
    pub(crate) fn require_packs(&self, repository: &Repository) -> JobResult<()> {
        let stored: HashMap<Id, u64> = HashMap::from_iter(repository.folder.list(FileKind::Pack)?);

        let mut live = self.packs().filter(|pack| pack.state == PackState::Live);
        match live.find(|pack| !stored.contains_key(&pack.id)) {
            Some(pack) => Err(JobFailure::other(format!(
                "{} was removed while the snapshot was taken",
                FileKind::Pack.path(pack.id)
            ))),
            None => Ok(()),
        }
    }

    /// Marks the small index files as stale if there are many, so that saving merges them.
    pub(super) fn merge_small_files(&mut self) {
        let mut blob_counts: BTreeMap<Id, usize> = BTreeMap::new();
        for pack in self.packs.values() {
            if let Some(file) = pack.listed_in {
                *blob_counts.entry(file).or_default() += pack.blobs.len();
            }
        }

        blob_counts.retain(|_, count| *count < BLOBS_PER_FILE / 2);
        if blob_counts.len() > MAX_SMALL_FILES {
            self.stale_files.extend(blob_counts.into_keys());
        }
    }

    /// Updates the index files to match the packs. Writes new files before it removes old ones.
    pub(crate) fn save(&mut self, repository: &Repository) -> JobResult<()> {
        let is_listed = |pack: &Pack| {
            let file = pack.listed_in;
            file.is_some_and(|file| !self.stale_files.contains(&file))
        };
        let mut unlisted: Vec<&mut Pack> = self.packs.values_mut().collect();
        unlisted.retain(|pack| !is_listed(pack) && pack.state != PackState::Damaged);

        while !unlisted.is_empty() {
            let mut blob_count = 0;
            let fitting = unlisted.iter().take_while(|pack| {
                let has_room = blob_count < BLOBS_PER_FILE;
                blob_count += pack.blobs.len();
                has_room
            });
            let batch: Vec<&mut Pack> = unlisted.drain(..fitting.count()).collect();

            let sealed = repository.key.encode_file(&index_file(&batch));
            let file = repository.folder.write(FileKind::Index, &sealed)?;
            for pack in batch {
                pack.listed_in = Some(file);
            }
        }

        while let Some(file) = self.stale_files.first() {
            repository.folder.remove(FileKind::Index, *file)?;
            self.stale_files.pop_first();
        }
        Ok(())
    }

    fn add_file(&mut self, id: Id, file: IndexFile, sizes: &HashMap<Id, u64>) {
        for pack in file.packs {
            self.add_listed(id, pack, PackState::Live, sizes);
        }
        for pack in file.packs_to_delete {
            let since = pack.time.as_ref().and_then(|time| time.parse().ok());
            let state = PackState::Retired(since.unwrap_or_else(jiff::Timestamp::now));
            self.add_listed(id, pack, state, sizes);
        }
    }

    fn add_listed(
        &mut self,
        file: Id,
        listed: IndexedPack,
        mut state: PackState,
        sizes: &HashMap<Id, u64>,
    ) {
        let Some(&size) = sizes.get(&listed.id) else {
            self.lost_files += u64::from(state == PackState::Live);
            self.stale_files.insert(file);
            return;
        };
        if size != listed.expected_size() {
            state = PackState::Damaged;
            self.stale_files.insert(file);
        }

        // A pack is listed twice after an interrupted save, or if two nodes wrote at once.
        if let Some(known) = self.packs.get(&listed.id) {
            self.stale_files.extend(known.listed_in);
            self.stale_files.insert(file);
            if known.state <= state {
                return;
            }
        }

        let pack = Pack {
            id: listed.id,
            size,
            blobs: listed.blobs,
            state,
            listed_in: Some(file),
        };
        self.packs.insert(pack.id, pack);
    }

    fn note_loss(&mut self, file: Id) {
        self.lost_files += 1;
        self.stale_files.insert(file);
    }

    fn find_places(&mut self) {
        let mut packs: Vec<&Pack> = self.packs.values().collect();
        packs.sort_by_key(|pack| pack.state);

        // The best pack comes last, and replaces the others.
        self.places.clear();
        self.places
            .reserve(packs.iter().map(|pack| pack.blobs.len()).sum());
        self.places
            .extend(packs.into_iter().rev().flat_map(places_in));
    }
}

fn places_in(pack: &Pack) -> impl Iterator<Item = ((BlobKind, Id), (Id, u32))> {
    let blobs = pack.blobs.iter().zip(0..);
    blobs.map(|(blob, position)| ((blob.kind, blob.id), (pack.id, position)))
}

fn index_file(packs: &[&mut Pack]) -> IndexFile {
    let mut file = IndexFile::default();
    for pack in packs {
        let mut listed = IndexedPack {
            id: pack.id,
            blobs: pack.blobs.clone(),
            time: None,
            size: pack.blobs.is_empty().then_some(pack.size),
        };
        if let PackState::Retired(since) = pack.state {
            listed.time = Some(since.to_string());
            file.packs_to_delete.push(listed);
        } else {
            file.packs.push(listed);
        }
    }
    file
}

/// Reads files in parallel. Each has its own result, unless a full batch fails entirely.
fn read_batch<T: Send>(
    batch: &[(Id, u64)],
    read: impl Fn(Id, u64) -> JobResult<T> + Sync,
) -> JobResult<Vec<JobResult<T>>> {
    let results = parallel::map(batch.iter(), |(id, size)| Ok(read(*id, *size)))?;

    let failures: Vec<&JobFailure> = results
        .iter()
        .flat_map(|read| read.as_ref().err())
        .collect();
    if failures.len() == FILES_PER_BATCH {
        return Err(failures[0].clone());
    }
    Ok(results)
}

fn read_header(repository: &Repository, id: Id, size: u64) -> JobResult<Pack> {
    let read_end = |length: u64| {
        let length = length.min(size);
        if length == 0 {
            return Ok(Vec::new());
        }
        match repository
            .folder
            .read_part(id, size - length, length as u32)
        {
            Err(failure) if failure.kind == JobFailureKind::Damaged => Ok(Vec::new()),
            read => read,
        }
    };

    let mut end = read_end(HEADER_GUESS)?;
    if let Some(needed) = pack::header_size(&end).filter(|needed| *needed > end.len()) {
        end = read_end(needed as u64)?;
    }

    let listed = IndexedPack {
        id,
        blobs: pack::parse_header(&repository.key, &end).unwrap_or_default(),
        time: None,
        size: None,
    };
    let is_intact = !listed.blobs.is_empty() && listed.expected_size() == size;
    Ok(Pack {
        id,
        size,
        blobs: listed.blobs,
        state: if is_intact {
            PackState::Live
        } else {
            PackState::Damaged
        },
        listed_in: None,
    })
}
