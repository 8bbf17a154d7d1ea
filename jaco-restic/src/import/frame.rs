//! The frames of an import. Each is JSON after its length, as 32 bits, big-endian.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;

use serde::{Deserialize, Serialize};

use crate::capture::block_hashes::BlockHashes;
use crate::format::chunker::is_zero;
use crate::format::id::Id;
use crate::tree::{Attribute, Entry, FileTime, Stat};

pub(super) const BLOCK_BYTES: usize = 64 << 10;
const MAX_FRAME_BYTES: u64 = 16 << 20;

#[derive(Serialize, Deserialize)]
pub(super) enum ImportFrame {
    /// Selects the contents with this number, and sets their size.
    Contents {
        number: u64,
        size: u64,
    },
    /// Precedes the bytes of the block at this offset.
    Block(u64),
    Entry(Box<ListedEntry>),
    End,
}

/// A name in the folder.
#[derive(Serialize, Deserialize)]
pub(super) struct ListedEntry {
    path: OsString,
    mode: u32,
    owner: (u32, u32),
    modified: FileTime,
    device: u64,
    attributes: Vec<(OsString, Vec<u8>)>,
    target: OsString,
    /// The number of its inode in the stream.
    pub(super) number: u64,
    pub(super) digest: Id,
}

impl ListedEntry {
    pub(super) fn new(entry: Entry, number: u64, digest: Id) -> Self {
        let attributes = entry.attributes.into_iter();

        Self {
            path: entry.path.into(),
            mode: entry.stat.mode,
            owner: (entry.stat.uid, entry.stat.gid),
            modified: entry.stat.modified,
            device: entry.stat.device,
            attributes: attributes
                .map(|Attribute { name, value }| (name, value))
                .collect(),
            target: entry.target.into(),
            number,
            digest,
        }
    }

    pub(super) fn into_entry(self) -> Entry {
        let stat = Stat {
            mode: self.mode,
            uid: self.owner.0,
            gid: self.owner.1,
            modified: self.modified,
            device: self.device,
            ..Stat::default()
        };
        let attributes = self.attributes.into_iter();

        Entry {
            attributes: attributes
                .map(|(name, value)| Attribute { name, value })
                .filter(Attribute::is_portable)
                .collect(),
            target: self.target.into(),
            ..Entry::new(self.path.into(), stat)
        }
    }
}

impl ImportFrame {
    pub(super) fn write(&self, output: &mut impl Write) -> io::Result<()> {
        let json = serde_json::to_vec(self)?;

        output.write_all(&(json.len() as u32).to_be_bytes())?;
        output.write_all(&json)
    }

    pub(super) fn read(input: &mut impl Read) -> io::Result<Self> {
        let mut length = [0; 4];
        input.read_exact(&mut length)?;

        let mut json = Vec::new();
        input
            .take(u64::from(u32::from_be_bytes(length)).min(MAX_FRAME_BYTES))
            .read_to_end(&mut json)?;
        Ok(serde_json::from_slice(&json)?)
    }
}

/// The size of a file, and the hash of each block that is not all zeros, by its offset.
#[derive(Default)]
pub(super) struct FileBlocks {
    size: u64,
    hashes: BTreeMap<u64, u64>,
}

impl FileBlocks {
    pub(super) fn resize(&mut self, size: u64) {
        self.size = size;
        self.hashes.retain(|offset, _| *offset < size);
    }

    pub(super) fn length_at(&self, offset: u64) -> usize {
        self.size.saturating_sub(offset).min(BLOCK_BYTES as u64) as usize
    }

    pub(super) fn has_data_at(&self, offset: u64) -> bool {
        self.hashes.contains_key(&offset)
    }

    /// Reads a block into `block`, and returns true if it differs from its last read. The part that
    /// a shrinking file has lost counts as zeros.
    pub(super) fn read(
        &mut self,
        file: &File,
        offset: u64,
        block: &mut [u8],
        key: &BlockHashes,
    ) -> io::Result<bool> {
        let mut filled = 0;
        while filled < block.len() {
            match file.read_at(&mut block[filled..], offset + filled as u64)? {
                0 => break,
                length => filled += length,
            }
        }
        block[filled..].fill(0);

        if is_zero(block) {
            return Ok(self.hashes.remove(&offset).is_some());
        }
        let hash = key.hash(block);
        Ok(self.hashes.insert(offset, hash) != Some(hash))
    }

    pub(super) fn digest(&self) -> Id {
        let numbers = self
            .hashes
            .iter()
            .flat_map(|(offset, hash)| [*offset, *hash]);

        Id::of(&Vec::from_iter(
            numbers.chain([self.size]).flat_map(u64::to_be_bytes),
        ))
    }
}
