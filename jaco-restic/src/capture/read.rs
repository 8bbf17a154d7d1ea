//! Reads files that may be changing.
//!
//! The metadata is taken from the open file before its contents. Three kinds of write would leave
//! that ctime unchanged, and [`settle`] rules them out before the read: a write in the same tick of
//! the clock, a write that is still in progress, and a write to a page that is mapped and dirty.

use std::fs::File;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::time::Instant;

use rustix::fs::SeekFrom;

use super::block_hashes::BlockHashes;
use super::freeze::LARGE_FILE_BYTES;
use super::scan::{Pass, VolumeFiles};
use crate::failure::{IoContext, JobResult};
use crate::format::chunker::Chunker;
use crate::format::id::Id;
use crate::parallel;
use crate::repository::BlobWriter;
use crate::tree::{Chunk, Entry, Stat, attributes};

/// The size from which all threads work on one file. Smaller files get one thread each.
const PARALLEL_FILE_BYTES: u64 = 4 << 20;
/// The number of files from which flushing their file system is faster than flushing each.
const MAX_SINGLE_FLUSHES: usize = 64;
/// The bytes by which a file may grow during a read. Without a limit, the read might never end.
const MAX_GROWTH: u64 = 256 << 20;
/// Maximum number of reads of a file that keeps changing.
const SMALL_FILE_ATTEMPTS: usize = 5;
const LARGE_FILE_ATTEMPTS: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadOutcome {
    /// The contents are a version that has existed.
    Consistent,
    /// The contents may mix several versions.
    Torn,
    Vanished,
}

/// The entries of a volume, and the paths of the files whose read was not consistent.
type ReadVolume = (Vec<Entry>, Vec<(PathBuf, ReadOutcome)>);

pub(super) struct FileReader<'a> {
    pub(super) files: &'a VolumeFiles,
    pub(super) chunker: &'a Chunker,
    pub(super) block_hashes: Option<&'a BlockHashes>,
    pub(super) writer: &'a BlobWriter<'a>,
    /// If true, a file that changes during its read is read again.
    pub(super) rereads_changed: bool,
}

impl FileReader<'_> {
    /// Reads and uploads the unread files of a pass, and drops those that have vanished.
    pub(super) fn read_all(&self, mut pass: Pass) -> JobResult<ReadVolume> {
        let flushed_at = self.flush_file_system(pass.unread.len());
        let read = |entry: &mut Entry| {
            let outcome = self.read(entry, flushed_at)?;
            Ok((outcome != ReadOutcome::Consistent).then(|| (entry.path.clone(), outcome)))
        };

        let entries = pass.entries.iter_mut().enumerate();
        let unread = entries.filter(|(position, _)| pass.unread.binary_search(position).is_ok());
        let (large, small): (Vec<_>, Vec<_>) = unread
            .map(|(_, entry)| entry)
            .partition(|entry| entry.stat.size >= PARALLEL_FILE_BYTES);

        let mut outcomes = parallel::map(small.into_iter(), read)?;
        for entry in large {
            outcomes.push(read(entry)?);
        }

        let outcomes: Vec<_> = outcomes.into_iter().flatten().collect();
        let vanished = outcomes
            .iter()
            .filter(|(_, read)| *read == ReadOutcome::Vanished);
        let mut vanished: Vec<&PathBuf> = vanished.map(|(path, _)| path).collect();
        vanished.sort();
        pass.entries
            .retain(|entry| vanished.binary_search(&&entry.path).is_err());
        Ok((pass.entries, outcomes))
    }

    /// Flushes the volume's file system if many files are to be read. Returns when that began.
    fn flush_file_system(&self, file_count: usize) -> Option<Instant> {
        if file_count <= MAX_SINGLE_FLUSHES {
            return None;
        }

        let start = Instant::now();
        rustix::fs::syncfs(File::open(&self.files.root).ok()?).ok()?;
        Some(start)
    }

    fn read(&self, entry: &mut Entry, flushed_at: Option<Instant>) -> JobResult<ReadOutcome> {
        let attempts = match entry.stat.size {
            _ if !self.rereads_changed => 1,
            ..PARALLEL_FILE_BYTES => SMALL_FILE_ATTEMPTS,
            _ => LARGE_FILE_ATTEMPTS,
        };

        for _ in 0..attempts {
            let Some((file, stat)) = self.files.open(&entry.path)? else {
                return Ok(ReadOutcome::Vanished);
            };
            settle(&file, &stat, flushed_at).or_cannot("read", &entry.path)?;

            entry.stat = stat;
            entry.attributes = attributes::of_file(&file).or_cannot("read", &entry.path)?;
            entry.set_chunks(self.store(&file, &entry.path, stat.size)?);

            let is_unchanged = self.files.stat(&file, &entry.path)? == stat;
            let is_complete = entry.stat.size < stat.size + MAX_GROWTH;
            if is_unchanged || self.rereads_changed && is_complete && starts_with(&file, entry) {
                return Ok(ReadOutcome::Consistent);
            }
        }
        Ok(ReadOutcome::Torn)
    }

    /// Uploads a file that had `size` bytes, up to its end.
    fn store(&self, mut file: &File, path: &Path, size: u64) -> JobResult<Vec<Chunk>> {
        let block_hashes = self.block_hashes.filter(|_| size >= LARGE_FILE_BYTES);
        let store = |data: std::io::Result<Vec<u8>>| {
            let data = data.or_cannot("read", path)?;
            let chunk = self.writer.store_chunk(&data)?;
            if let Some(block_hashes) = block_hashes {
                block_hashes.record(chunk.id, &data);
            }
            Ok(chunk)
        };

        file.rewind().or_cannot("read", path)?;
        let chunks = self.chunker.chunks(file.take(size + MAX_GROWTH), size);
        if size >= PARALLEL_FILE_BYTES {
            parallel::map(chunks, store)
        } else {
            chunks.map(store).collect()
        }
    }
}

/// Ensures that any write which the coming read misses changes the file's ctime.
fn settle(file: &File, stat: &Stat, flushed_at: Option<Instant>) -> std::io::Result<()> {
    let Some(changed) = stat.changed else {
        return Ok(());
    };
    changed.wait_until_past();

    // This takes the inode's lock, and so waits for a write that has already set the time.
    let _ = rustix::fs::seek(file, SeekFrom::Data(0));

    // A write through a memory map sets the time only if its page was clean.
    let is_clean = flushed_at.is_some_and(|flush| {
        stat.file_system == 0 && changed.age() > flush.elapsed() + changed.resolution()
    });
    if is_clean || stat.size == 0 {
        return Ok(());
    }
    file.sync_data()
}

/// Returns true if a file still begins with the entry's contents. They were then all of the file
/// when the first read reached its end, as with a log that only grows.
fn starts_with(mut file: &File, entry: &Entry) -> bool {
    let mut buffer = Vec::new();
    file.rewind().is_ok()
        && entry.chunks.iter().all(|chunk| {
            buffer.resize(chunk.length as usize, 0);
            file.read_exact(&mut buffer).is_ok() && Id::of(&buffer) == chunk.id
        })
}
