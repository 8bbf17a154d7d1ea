//! The files of a volume, on disk or in a snapshot.
//!
//! A tree is a list of entries in the order of their paths, so a directory comes right before its
//! contents. The first entry is the root, whose path is empty.

pub(crate) mod attributes;
mod owners;
mod time;
mod walk;

use std::collections::HashMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use rustix::fs::FileType;

use crate::format::id::Id;
pub(crate) use attributes::Attribute;
pub use owners::RootIds;
pub(crate) use time::FileTime;
pub(crate) use walk::{STAGE_IN_VOLUME, has_vanished, walk};

/// A part of a file's contents.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Chunk {
    pub(crate) id: Id,
    pub(crate) length: u32,
}

/// The metadata of an inode.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Stat {
    /// The type and the permissions.
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// Zero unless this is a regular file.
    pub(crate) size: u64,
    pub(crate) modified: FileTime,
    /// The ctime. `None` if a later write may have left it unchanged.
    pub(crate) changed: Option<FileTime>,
    pub(crate) inode: u64,
    /// The device number of the file system, or zero for that of the root. The root's number can
    /// change when the host starts.
    pub(crate) file_system: u64,
    /// Zero for a directory.
    pub(crate) links: u64,
    /// The device that a device file stands for.
    pub(crate) device: u64,
}

impl Stat {
    pub(crate) fn new(metadata: &Metadata, root_device: u64) -> Self {
        let is_on_root = metadata.dev() == root_device;

        Self {
            mode: metadata.mode(),
            uid: metadata.uid(),
            gid: metadata.gid(),
            size: if metadata.is_file() {
                metadata.len()
            } else {
                0
            },
            modified: FileTime::new(metadata.mtime(), metadata.mtime_nsec()),
            changed: Some(FileTime::new(metadata.ctime(), metadata.ctime_nsec())),
            inode: metadata.ino(),
            file_system: if is_on_root { 0 } else { metadata.dev() },
            links: if metadata.is_dir() {
                0
            } else {
                metadata.nlink()
            },
            device: metadata.rdev(),
        }
    }

    pub(crate) fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.mode)
    }

    pub(crate) fn is_file(&self) -> bool {
        self.kind() == FileType::RegularFile
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.kind() == FileType::Directory
    }

    pub(crate) fn is_symlink(&self) -> bool {
        self.kind() == FileType::Symlink
    }

    /// Returns the pair that identifies the inode in its volume.
    pub(crate) fn identity(&self) -> (u64, u64) {
        (self.file_system, self.inode)
    }
}

/// A name in a volume.
pub(crate) struct Entry {
    /// Relative to the volume's root.
    pub(crate) path: PathBuf,
    pub(crate) stat: Stat,
    /// The extended attributes, sorted by name.
    pub(crate) attributes: Vec<Attribute>,
    /// The target of a symbolic link.
    pub(crate) target: PathBuf,
    pub(crate) chunks: Vec<Chunk>,
}

impl Entry {
    pub(crate) fn new(path: PathBuf, stat: Stat) -> Self {
        Self {
            path,
            stat,
            attributes: Vec::new(),
            target: PathBuf::new(),
            chunks: Vec::new(),
        }
    }

    /// Returns a copy with another path.
    pub(crate) fn renamed(&self, path: PathBuf) -> Self {
        Self {
            path,
            stat: self.stat,
            attributes: self.attributes.clone(),
            target: self.target.clone(),
            chunks: self.chunks.clone(),
        }
    }

    /// Sets the contents, and the size that follows from them.
    pub(crate) fn set_chunks(&mut self, mut chunks: Vec<Chunk>) {
        chunks.shrink_to_fit();
        self.stat.size = chunks.iter().map(|chunk| u64::from(chunk.length)).sum();
        self.chunks = chunks;
    }

    /// Returns the chunks, each with its offset in the file.
    pub(crate) fn located_chunks(&self) -> impl Iterator<Item = (u64, Chunk)> + Send {
        self.chunks.iter().scan(0, |end, chunk| {
            let offset = *end;
            *end += u64::from(chunk.length);
            Some((offset, *chunk))
        })
    }
}

/// Returns for each entry the position of the first name of its inode.
///
/// Names of one inode can differ in a snapshot of a running service. They stay separate files then.
pub(crate) fn first_links(entries: &[Entry]) -> Vec<usize> {
    let mut firsts = HashMap::new();
    let positions = entries.iter().enumerate().map(|(position, entry)| {
        if entry.stat.links < 2 || entry.stat.is_directory() {
            return position;
        }

        let stat = Stat {
            changed: None,
            ..entry.stat
        };
        let inode = (stat, &entry.chunks, &entry.target, &entry.attributes);
        *firsts.entry(inode).or_insert(position)
    });
    positions.collect()
}
