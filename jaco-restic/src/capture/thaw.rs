//! Uploads the contents that files had during a pause, after the containers have resumed.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::block_hashes::BlockHashes;
use super::freeze::{FrozenContents, FrozenFile, FrozenSegment, Patch};
use super::scan::VolumeFiles;
use super::scratch::Scratch;
use crate::failure::{IoContext, JobResult};
use crate::format::chunker::Chunker;
use crate::format::id::Id;
use crate::format::pack::BlobKind;
use crate::parallel;
use crate::repository::{BlobReader, BlobWriter};
use crate::tree::{Chunk, Entry};

pub(super) struct Thawer<'a> {
    pub(super) files: &'a VolumeFiles,
    pub(super) scratch: &'a Scratch,
    pub(super) block_hashes: Option<&'a BlockHashes>,
    pub(super) chunker: &'a Chunker,
    pub(super) reader: BlobReader<'a>,
    pub(super) writer: &'a BlobWriter<'a>,
}

impl Thawer<'_> {
    /// Uploads the frozen files, and completes their entries.
    pub(super) fn thaw(&self, frozen: Vec<FrozenFile>, entries: &mut [Entry]) -> JobResult<()> {
        for file in frozen {
            let entry = &mut entries[file.position];
            let chunks = match file.contents {
                FrozenContents::Clone(clone) => self.store_clone(clone, entry)?,
                FrozenContents::Segments(segments) => {
                    parallel::map(segments.iter(), |segment| match segment {
                        FrozenSegment::Stored(chunk) => Ok(*chunk),
                        FrozenSegment::Patched(patch) => self.store_patched(patch, &entry.path),
                    })?
                }
            };
            entry.set_chunks(chunks);

            // The pause had no time to flush the file, so a write through a memory map may not have
            // changed the ctime since.
            entry.stat.changed = None;
        }
        Ok(())
    }

    fn store_clone(&self, clone: File, entry: &Entry) -> JobResult<Vec<Chunk>> {
        parallel::map(self.chunker.chunks(clone, entry.stat.size), |data| {
            self.scratch.require_room()?;
            self.writer
                .store_chunk(&data.or_cannot("read the clone of", &entry.path)?)
        })
    }

    fn store_patched(&self, patch: &Patch, path: &Path) -> JobResult<Chunk> {
        let saved_bytes: usize = patch.saved.iter().map(ExactSizeIterator::len).sum();
        let mut data = match patch.segment.drafted {
            Some(id) if saved_bytes < patch.segment.length => match self.read_live(patch, id, path)
            {
                Some(data) => data,
                None => self.reader.read(BlobKind::Data, id)?,
            },
            _ => vec![0; patch.segment.length],
        };

        let mut offset = patch.spool_offset;
        for range in &patch.saved {
            let loaded = self.scratch.load(&mut data[range.clone()], offset);
            loaded.or_cannot("read the saved changes of", path)?;
            offset += range.len() as u64;
        }
        self.writer.store_chunk(&data)
    }

    /// Returns a segment of the live file, if the blocks that were not saved are still those of
    /// the drafted chunk. This saves a download.
    fn read_live(&self, patch: &Patch, drafted: Id, path: &Path) -> Option<Vec<u8>> {
        let (file, _) = self.files.open(path).ok()??;
        let mut data = vec![0; patch.segment.length];
        file.read_exact_at(&mut data, patch.segment.offset).ok()?;

        let changed = self.block_hashes?.differences(drafted, &data)?;
        let is_usable = changed.iter().all(|block| patch.saved.contains(block));
        is_usable.then_some(data)
    }
}
