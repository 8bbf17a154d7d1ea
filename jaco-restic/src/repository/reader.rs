//! Reads blobs, with one call for each run of neighbours in a pack.

use super::folder::FileKind;
use super::index::{Index, Pack};
use super::{Repository, wrong_contents};
use crate::failure::JobResult;
use crate::format::id::Id;
use crate::format::pack::{BlobKind, PackedBlob};

/// Maximum number of unwanted bytes between two blobs that one call reads.
const MAX_GAP: usize = 256 << 10;

#[derive(Clone, Copy)]
pub(crate) struct BlobReader<'a> {
    repository: &'a Repository,
    pub(super) index: &'a Index,
    checks_ids: bool,
}

/// A blob to read, with its position in the caller's list.
struct WantedBlob<'a> {
    position: usize,
    pack: &'a Pack,
    blob: &'a PackedBlob,
}

impl<'a> BlobReader<'a> {
    pub(crate) fn new(repository: &'a Repository, index: &'a Index) -> Self {
        Self {
            repository,
            index,
            checks_ids: true,
        }
    }

    /// Returns a reader for callers that check the hashes later. It still authenticates each blob.
    pub(crate) fn without_hashing(self) -> Self {
        Self {
            checks_ids: false,
            ..self
        }
    }

    pub(crate) fn read(self, kind: BlobKind, id: Id) -> JobResult<Vec<u8>> {
        let mut contents = Vec::new();
        self.read_each(kind, &[id], |_, blob| {
            contents = blob?;
            Ok(())
        })?;
        Ok(contents)
    }

    /// Calls `visit` with the position and the contents of each blob, in any order. Only one blob
    /// at a time is decompressed.
    pub(crate) fn read_each(
        self,
        kind: BlobKind,
        ids: &[Id],
        mut visit: impl FnMut(usize, JobResult<Vec<u8>>) -> JobResult<()>,
    ) -> JobResult<()> {
        let mut wanted = Vec::new();
        for (position, &id) in ids.iter().enumerate() {
            match self.index.place(kind, id) {
                None => visit(position, Err(self.index.missing(id)))?,
                Some((pack, blob)) if blob.range().end as u64 > pack.size => {
                    visit(position, Err(wrong_contents(FileKind::Pack, pack.id)))?;
                }
                Some((pack, blob)) => wanted.push(WantedBlob {
                    position,
                    pack,
                    blob,
                }),
            }
        }
        wanted.sort_by_key(|wanted| (wanted.pack.id, wanted.blob.offset));

        let are_neighbours = |left: &WantedBlob<'_>, right: &WantedBlob<'_>| {
            left.pack.id == right.pack.id
                && right.blob.range().start <= left.blob.range().end + MAX_GAP
        };
        for run in wanted.chunk_by(are_neighbours) {
            let start = run[0].blob.range().start;
            let length = run[run.len() - 1].blob.range().end - start;
            let folder = &self.repository.folder;
            let bytes = folder.read_part(run[0].pack.id, start as u64, length as u32);

            for wanted in run {
                let bytes = bytes.as_ref().map_err(Clone::clone);
                let contents = bytes.and_then(|bytes| self.open(wanted, bytes, start));
                visit(wanted.position, contents)?;
            }
        }
        Ok(())
    }

    /// Decodes a blob from the bytes of its pack that begin at `start`.
    fn open(self, wanted: &WantedBlob<'_>, bytes: &[u8], start: usize) -> JobResult<Vec<u8>> {
        let range = wanted.blob.range();
        bytes
            .get(range.start - start..range.end - start)
            .and_then(|sealed| wanted.blob.open(&self.repository.key, sealed))
            .filter(|contents| !self.checks_ids || Id::of(contents) == wanted.blob.id)
            .ok_or_else(|| wrong_contents(FileKind::Pack, wanted.pack.id))
    }
}
