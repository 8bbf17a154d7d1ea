//! Collects new blobs in packs, and uploads each pack when it is full.

use std::collections::HashSet;

use jaco_core::ports::volume_copies::MAX_FILE_BYTES;
use jaco_core::ports::volume_worker::JobFailure;
use parking_lot::Mutex;

use super::Repository;
use super::folder::FileKind;
use super::index::{Index, Pack, PackState};
use crate::failure::JobResult;
use crate::format::chunker::{MIN_CHUNK, ZERO_CHUNK, is_zero};
use crate::format::config::PACK_BYTES;
use crate::format::id::Id;
use crate::format::pack::{BlobKind, PackedBlob, append_header};
use crate::tree::Chunk;

/// Maximum number of blobs in a pack, which bounds the size of its header.
const MAX_BLOBS: usize = 10_000;

/// A writer that several threads share.
pub(crate) struct BlobWriter<'a> {
    repository: &'a Repository,
    index: &'a Index,
    /// The blobs that this writer has accepted.
    accepted: Mutex<HashSet<(BlobKind, Id)>>,
    data: Mutex<OpenPack>,
    trees: Mutex<OpenPack>,
    uploaded: Mutex<Vec<Pack>>,
    /// The buffers of uploaded packs. New ones would be spread over the heaps of all threads.
    spare: Mutex<Vec<Vec<u8>>>,
}

#[derive(Default)]
struct OpenPack {
    bytes: Vec<u8>,
    blobs: Vec<PackedBlob>,
}

impl BlobWriter<'_> {
    /// Runs `work` with a writer, uploads the last packs and adds all to `index`. Returns the
    /// result of `work`, and the number of bytes that were uploaded.
    pub(crate) fn run<T>(
        repository: &Repository,
        index: &mut Index,
        work: impl FnOnce(&BlobWriter<'_>, &Index) -> JobResult<T>,
    ) -> JobResult<(T, u64)> {
        let writer = BlobWriter {
            repository,
            index,
            accepted: Mutex::default(),
            data: Mutex::default(),
            trees: Mutex::default(),
            uploaded: Mutex::default(),
            spare: Mutex::default(),
        };
        let result = work(&writer, index)?;
        for open in [&writer.data, &writer.trees] {
            writer.upload(std::mem::take(&mut open.lock()))?;
        }

        let packs = writer.uploaded.into_inner();
        let bytes = packs.iter().map(|pack| pack.size).sum();
        index.add(packs);
        Ok((result, bytes))
    }

    /// Stores a chunk of a file, unless the repository has it.
    pub(crate) fn store_chunk(&self, data: &[u8]) -> JobResult<Chunk> {
        let is_hole = data.len() == MIN_CHUNK && is_zero(data);
        let id = if is_hole { *ZERO_CHUNK } else { Id::of(data) };
        self.store(BlobKind::Data, id, data)?;

        let length = data.len() as u32;
        Ok(Chunk { id, length })
    }

    pub(super) fn store_tree(&self, json: &[u8]) -> JobResult<Id> {
        let id = Id::of(json);
        self.store(BlobKind::Tree, id, json)?;
        Ok(id)
    }

    /// Adds a blob that is encrypted already.
    pub(super) fn append(&self, mut blob: PackedBlob, sealed: &[u8]) -> JobResult<()> {
        let mut open = match blob.kind {
            BlobKind::Data => self.data.lock(),
            BlobKind::Tree => self.trees.lock(),
        };
        if open.bytes.is_empty() {
            open.bytes = self.spare.lock().pop().unwrap_or_default();
            open.bytes.reserve(PACK_BYTES + PACK_BYTES / 2);
        }

        blob.offset = open.bytes.len() as u32;
        open.bytes.extend_from_slice(sealed);
        open.blobs.push(blob);
        if open.bytes.len() < PACK_BYTES && open.blobs.len() < MAX_BLOBS {
            return Ok(());
        }

        // The other threads fill the next pack during the upload.
        let full = std::mem::take(&mut *open);
        drop(open);
        self.upload(full)
    }

    fn store(&self, kind: BlobKind, id: Id, plain: &[u8]) -> JobResult<()> {
        if self.index.has(kind, id) || !self.accepted.lock().insert((kind, id)) {
            return Ok(());
        }

        let (blob, sealed) = PackedBlob::seal(&self.repository.key, kind, id, plain);
        self.append(blob, &sealed)
    }

    fn upload(&self, mut pack: OpenPack) -> JobResult<()> {
        if pack.blobs.is_empty() {
            return Ok(());
        }

        append_header(&self.repository.key, &pack.blobs, &mut pack.bytes);
        if pack.bytes.len() > MAX_FILE_BYTES {
            return Err(JobFailure::other(format!(
                "the listing of a directory exceeds {} MiB",
                MAX_FILE_BYTES >> 20
            )));
        }

        let id = self.repository.folder.write(FileKind::Pack, &pack.bytes)?;
        self.uploaded.lock().push(Pack {
            id,
            size: pack.bytes.len() as u64,
            blobs: pack.blobs,
            state: PackState::Live,
            listed_in: None,
        });

        pack.bytes.clear();
        self.spare.lock().push(pack.bytes);
        Ok(())
    }
}
