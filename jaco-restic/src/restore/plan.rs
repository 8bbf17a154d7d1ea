//! Decides where each entry of a new tree comes from.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::pieces::{BLOCK_BYTES, Piece, pieces};
use crate::format::id::Id;
use crate::tree::{Entry, FileTime, Stat, first_links};

/// An estimate of the space for an inode and its name, in bytes.
const INODE_BYTES: u64 = 512;

/// A tree that was prepared and verified before.
pub(super) struct EarlierTree {
    pub(super) root: PathBuf,
    pub(super) entries: Vec<Entry>,
    pub(super) verified_at: FileTime,
}

#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// The entry is created.
    New,
    /// The entry is a hard link to the one at this position.
    Link(usize),
    /// The entry is the file at this path in the earlier tree, which has the same chunks.
    Earlier(&'a Path),
}

pub(super) struct UnpackPlan<'a> {
    pub(super) entries: &'a [Entry],
    /// One for each entry.
    pub(super) sources: Vec<Source<'a>>,
    /// Empty without an earlier tree.
    pub(super) earlier_root: &'a Path,
    /// The places of chunks in the earlier tree.
    pub(super) local_chunks: HashMap<Id, Piece<'a>>,
}

impl<'a> UnpackPlan<'a> {
    pub(super) fn new(entries: &'a [Entry], earlier: Option<&'a EarlierTree>) -> Self {
        let firsts = first_links(entries).into_iter().enumerate();
        let sources = firsts.map(|(position, first)| {
            if first == position {
                Source::New
            } else {
                Source::Link(first)
            }
        });

        let mut plan = Self {
            entries,
            sources: sources.collect(),
            earlier_root: Path::new(""),
            local_chunks: HashMap::new(),
        };
        if let Some(earlier) = earlier {
            plan.reuse(earlier);
        }
        plan
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&'a Entry, Source<'a>)> + Send {
        self.entries.iter().zip(self.sources.iter().copied())
    }

    /// Returns the entries that get a new inode.
    pub(super) fn created(&self) -> impl Iterator<Item = &'a Entry> + Send {
        let created = self
            .iter()
            .filter(|(_, source)| matches!(source, Source::New));
        created.map(|(entry, _)| entry)
    }

    /// Returns the regular files whose contents must be written.
    pub(super) fn new_files(&self) -> impl Iterator<Item = &'a Entry> + Send {
        self.created().filter(|entry| entry.stat.is_file())
    }

    /// Returns an estimate of the disk space for the new entries. Holes that are shorter than a
    /// chunk count as data.
    pub(super) fn needed_bytes(&self) -> u64 {
        let sizes = self.created().map(|entry| {
            let data = pieces(entry).filter(|piece| !piece.is_hole());
            let bytes: u64 = data.map(|piece| u64::from(piece.chunk.length)).sum();
            let listing = u64::from(entry.stat.is_directory());
            (bytes + listing).next_multiple_of(BLOCK_BYTES) + INODE_BYTES
        });
        sizes.sum()
    }

    fn reuse(&mut self, earlier: &'a EarlierTree) {
        let firsts = first_links(&earlier.entries);
        let inodes = earlier.entries.iter().enumerate();
        let inodes = inodes.filter(|(position, _)| firsts[*position] == *position);

        let mut unclaimed: HashMap<_, Vec<&Entry>> = HashMap::new();
        for (_, entry) in inodes.filter(|(_, entry)| !entry.chunks.is_empty()) {
            let equal = unclaimed.entry((&entry.chunks, &entry.attributes));
            equal.or_default().push(entry);
            let chunks = pieces(entry).map(|piece| (piece.chunk.id, piece));
            self.local_chunks.extend(chunks);
        }

        // Each inode is claimed once, or equal files would become hard links.
        for (entry, source) in self.entries.iter().zip(&mut self.sources) {
            if matches!(source, Source::New)
                && let Some(equal) = unclaimed.get_mut(&(&entry.chunks, &entry.attributes))
                && let Some(file) = equal.pop().filter(|file| earlier.is_untouched(file))
            {
                *source = Source::Earlier(&file.path);
            }
        }
        self.earlier_root = &earlier.root;
    }
}

impl EarlierTree {
    /// Returns true if nothing has changed a file since it was verified.
    fn is_untouched(&self, entry: &Entry) -> bool {
        fs::symlink_metadata(self.root.join(&entry.path)).is_ok_and(|metadata| {
            let changed = Stat::new(&metadata, 0).changed;
            metadata.is_file() && changed <= Some(self.verified_at)
        })
    }
}
