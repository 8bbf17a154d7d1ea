//! Saves the changed files of a volume while its containers are paused.
//!
//! A large file is cloned if the file system can do that. Otherwise a file is read in the segments
//! that were its chunks in the draft, and only the blocks that differ go to the spool. If the disk
//! has no room for them, the segment is uploaded during the pause.

use std::cell::RefCell;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::SeekFrom;
use rustix::io::Errno;

use super::block_hashes::BlockHashes;
use super::changed_while_still;
use super::scan::{ChangedFile, Scan, VolumeFiles};
use super::scratch::Scratch;
use crate::failure::{IoContext, JobResult};
use crate::format::chunker::ZERO_CHUNK;
use crate::format::id::Id;
use crate::parallel;
use crate::repository::BlobWriter;
use crate::tree::{Attribute, Chunk, Entry, attributes};

/// The size from which a file is cloned, or compared block by block.
pub(super) const LARGE_FILE_BYTES: u64 = 1 << 20;
/// The size of the segments that the draft does not have.
const NEW_SEGMENT_BYTES: u64 = 1 << 20;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::default();
}

/// The contents that a file had during the pause.
pub(super) struct FrozenFile {
    /// The position among the entries.
    pub(super) position: usize,
    pub(super) contents: FrozenContents,
}

pub(super) enum FrozenContents {
    Clone(File),
    Segments(Vec<FrozenSegment>),
}

/// A part of a file that becomes one chunk.
#[derive(Clone, Copy)]
pub(super) struct Segment {
    pub(super) offset: u64,
    pub(super) length: usize,
    /// The chunk that the draft has at the same place.
    pub(super) drafted: Option<Id>,
    /// True if the draft has zeros here, and the file still has a hole.
    is_unchanged_hole: bool,
}

pub(super) enum FrozenSegment {
    /// The repository has the contents.
    Stored(Chunk),
    /// The contents are the drafted chunk, if there is one, with the saved blocks in place.
    Patched(Patch),
}

pub(super) struct Patch {
    pub(super) segment: Segment,
    /// The ranges of the segment that follow each other in the spool, in ascending order.
    pub(super) saved: Vec<Range<usize>>,
    pub(super) spool_offset: u64,
}

/// A changed file whose segments have not been read yet.
struct OpenedFile {
    attributes: Vec<Attribute>,
    clone: Option<File>,
    /// Empty if there is a clone.
    segments: Vec<Segment>,
}

pub(super) struct Freezer<'a> {
    pub(super) files: &'a VolumeFiles,
    pub(super) scratch: &'a Scratch,
    /// `None` if large files are cloned.
    pub(super) block_hashes: Option<&'a BlockHashes>,
    pub(super) writer: &'a BlobWriter<'a>,
}

impl Freezer<'_> {
    /// Returns the entries of a scan, and the contents of its changed files.
    pub(super) fn freeze(&self, scan: Scan<'_>) -> JobResult<(Vec<Entry>, Vec<FrozenFile>)> {
        let Scan {
            mut entries,
            changed,
        } = scan;
        let opened = parallel::map(changed.iter(), |file| {
            self.open_changed(file, &entries[file.position])
        })?;

        let segments = changed.iter().zip(&opened).flat_map(|(file, opened)| {
            let path = &entries[file.position].path;
            opened.segments.iter().map(move |segment| (path, *segment))
        });
        let segments = parallel::map(segments, |(path, segment)| {
            BUFFER.with_borrow_mut(|buffer| self.freeze_segment(path, segment, buffer))
        })?;

        let mut segments = segments.into_iter();
        let mut frozen = Vec::new();
        for (ChangedFile { position, .. }, opened) in changed.into_iter().zip(opened) {
            let own = segments.by_ref().take(opened.segments.len());
            let contents = match opened.clone {
                Some(clone) => FrozenContents::Clone(clone),
                None => FrozenContents::Segments(own.collect()),
            };
            entries[position].attributes = opened.attributes;
            frozen.push(FrozenFile { position, contents });
        }
        Ok((entries, frozen))
    }

    fn open_changed(&self, changed: &ChangedFile<'_>, entry: &Entry) -> JobResult<OpenedFile> {
        let file = self.open(&entry.path)?;
        let attributes = attributes::of_file(&file).or_cannot("read", &entry.path)?;

        let wants_clone = self.block_hashes.is_none() && entry.stat.size >= LARGE_FILE_BYTES;
        let clone = wants_clone.then(|| self.scratch.clone_file(&file));
        let clone = clone.flatten();
        let mut segments = match clone {
            Some(_) => Vec::new(),
            None => segments(entry.stat.size, changed.earlier),
        };
        mark_holes(&file, &mut segments);

        Ok(OpenedFile {
            attributes,
            clone,
            segments,
        })
    }

    fn freeze_segment(
        &self,
        path: &Path,
        segment: Segment,
        buffer: &mut Vec<u8>,
    ) -> JobResult<FrozenSegment> {
        let length = segment.length as u32;
        if segment.is_unchanged_hole {
            let id = *ZERO_CHUNK;
            return Ok(FrozenSegment::Stored(Chunk { id, length }));
        }

        buffer.resize(buffer.len().max(segment.length), 0);
        let data = &mut buffer[..segment.length];
        let read = self.open(path)?.read_exact_at(data, segment.offset);
        read.or_cannot("read", path)?;

        let saved = self.differences(segment, data);
        if let Some(id) = segment.drafted.filter(|_| saved.is_empty()) {
            return Ok(FrozenSegment::Stored(Chunk { id, length }));
        }

        let blocks: Vec<&[u8]> = saved.iter().map(|range| &data[range.clone()]).collect();
        let Some(spool_offset) = self.scratch.save(&blocks.concat()) else {
            return self.writer.store_chunk(data).map(FrozenSegment::Stored);
        };
        Ok(FrozenSegment::Patched(Patch {
            segment,
            saved,
            spool_offset,
        }))
    }

    /// Returns the ranges in which a segment differs from the draft.
    fn differences(&self, segment: Segment, data: &[u8]) -> Vec<Range<usize>> {
        let by_blocks = || self.block_hashes?.differences(segment.drafted?, data);

        by_blocks().unwrap_or_else(|| {
            let is_equal = segment.drafted.is_some_and(|id| id == Id::of(data));
            (!is_equal).then_some(0..data.len()).into_iter().collect()
        })
    }

    fn open(&self, path: &Path) -> JobResult<File> {
        let (file, _) = self.files.open(path)?.ok_or_else(changed_while_still)?;
        Ok(file)
    }
}

/// Divides a file of `size` bytes: first into the chunks of its earlier version, then evenly.
fn segments(size: u64, earlier: Option<&Entry>) -> Vec<Segment> {
    let chunks = earlier.into_iter().flat_map(Entry::located_chunks);
    let mut segments: Vec<Segment> = chunks
        .take_while(|(offset, chunk)| offset + u64::from(chunk.length) <= size)
        .map(|(offset, chunk)| Segment {
            offset,
            length: chunk.length as usize,
            drafted: Some(chunk.id),
            is_unchanged_hole: false,
        })
        .collect();

    let end = segments
        .last()
        .map_or(0, |last| last.offset + last.length as u64);
    let offsets = (end..size).step_by(NEW_SEGMENT_BYTES as usize);
    segments.extend(offsets.map(|offset| Segment {
        offset,
        length: NEW_SEGMENT_BYTES.min(size - offset) as usize,
        drafted: None,
        is_unchanged_hole: false,
    }));
    segments
}

/// Marks the segments that need no read. A disk image can have far more holes than data.
fn mark_holes(file: &File, segments: &mut [Segment]) {
    let zeros = segments
        .iter_mut()
        .filter(|segment| segment.drafted == Some(*ZERO_CHUNK));

    let mut next_data = 0;
    for segment in zeros {
        if next_data <= segment.offset {
            next_data = match rustix::fs::seek(file, SeekFrom::Data(segment.offset)) {
                Ok(offset) => offset,
                Err(Errno::NXIO) => u64::MAX,
                Err(_) => return,
            };
        }
        segment.is_unchanged_hole = segment.offset + segment.length as u64 <= next_data;
    }
}
