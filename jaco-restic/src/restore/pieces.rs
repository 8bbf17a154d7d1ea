//! Divides the contents of files into batches, which bound the memory of each thread.

use std::fs::File;
use std::ops::Range;
use std::path::Path;

use crate::failure::{IoContext, JobResult, shown};
use crate::format::chunker::{ZERO_CHUNK, is_zero};
use crate::format::id::Id;
use crate::format::pack::BlobKind;
use crate::repository::BlobReader;
use crate::tree::{Chunk, Entry};

/// The uncompressed size from which a batch is complete.
const BATCH_BYTES: u64 = 4 << 20;
const MAX_BATCH_PIECES: usize = 1_000;
/// The size of the smallest hole.
pub(super) const BLOCK_BYTES: u64 = 4_096;

/// A chunk at its place in a file.
#[derive(Clone, Copy)]
pub(super) struct Piece<'a> {
    pub(super) path: &'a Path,
    pub(super) offset: u64,
    pub(super) chunk: Chunk,
}

impl Piece<'_> {
    pub(super) fn is_hole(&self) -> bool {
        self.chunk.id == *ZERO_CHUNK
    }
}

pub(super) fn pieces(entry: &Entry) -> impl Iterator<Item = Piece<'_>> + Send {
    entry.located_chunks().map(|(offset, chunk)| Piece {
        path: &entry.path,
        offset,
        chunk,
    })
}

pub(super) fn batches<'a>(
    mut pieces: impl Iterator<Item = Piece<'a>> + Send,
) -> impl Iterator<Item = Vec<Piece<'a>>> + Send {
    std::iter::from_fn(move || {
        let mut batch = vec![pieces.next()?];
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && batch.len() < MAX_BATCH_PIECES
            && let Some(piece) = pieces.next()
        {
            bytes += u64::from(piece.chunk.length);
            batch.push(piece);
        }
        Some(batch)
    })
}

/// Returns the batches of the pieces that are not holes.
pub(super) fn data_batches<'a>(
    files: impl Iterator<Item = &'a Entry> + Send,
) -> impl Iterator<Item = Vec<Piece<'a>>> + Send {
    batches(files.flat_map(pieces).filter(|piece| !piece.is_hole()))
}

/// Calls `visit` with the contents of each piece, in any order.
pub(super) fn download<'a>(
    reader: BlobReader<'_>,
    batch: &[Piece<'a>],
    mut visit: impl FnMut(Piece<'a>, &[u8]) -> JobResult<()>,
) -> JobResult<()> {
    download_indexed(reader, batch, |position, data| {
        visit(batch[position], &data)
    })
}

/// Calls `visit` with the position in the batch and the contents of each piece, in any order.
pub(super) fn download_indexed(
    reader: BlobReader<'_>,
    batch: &[Piece<'_>],
    mut visit: impl FnMut(usize, Vec<u8>) -> JobResult<()>,
) -> JobResult<()> {
    let ids: Vec<Id> = batch.iter().map(|piece| piece.chunk.id).collect();
    reader.read_each(BlobKind::Data, &ids, |position, data| {
        let piece = batch[position];
        let data = data.map_err(|mut failure| {
            failure.message += &format!(", in {}", shown(piece.path));
            failure
        })?;
        visit(position, data)
    })
}

/// Returns the ranges of `data` that remain without the blocks of zeros. `offset` is its place in
/// the file.
pub(crate) fn data_runs(offset: u64, data: &[u8]) -> Vec<Range<usize>> {
    let mut runs: Vec<Range<usize>> = Vec::new();
    let mut start = 0;
    while start < data.len() {
        let rest_of_block = BLOCK_BYTES - (offset + start as u64) % BLOCK_BYTES;
        let end = data.len().min(start + rest_of_block as usize);

        if !is_zero(&data[start..end]) {
            match runs.last_mut() {
                Some(run) if run.end == start => run.end = end,
                _ => runs.push(start..end),
            }
        }
        start = end;
    }
    runs
}

/// Keeps a file open for as long as consecutive pieces belong to it.
pub(super) struct LastFile<'a> {
    root: &'a Path,
    is_writable: bool,
    open: Option<(&'a Path, File)>,
}

impl<'a> LastFile<'a> {
    pub(super) fn for_reading(root: &'a Path) -> Self {
        Self {
            root,
            is_writable: false,
            open: None,
        }
    }

    pub(super) fn for_writing(root: &'a Path) -> Self {
        Self {
            is_writable: true,
            ..Self::for_reading(root)
        }
    }

    pub(super) fn get(&mut self, path: &'a Path) -> JobResult<&File> {
        let file = match self.open.take() {
            Some((open, file)) if open == path => file,
            _ => {
                let mut options = File::options();
                options.read(true).write(self.is_writable);
                options.open(self.root.join(path)).or_cannot("open", path)?
            }
        };
        Ok(&self.open.insert((path, file)).1)
    }
}
