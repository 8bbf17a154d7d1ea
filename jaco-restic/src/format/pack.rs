//! Blobs in packs, and the lists of them in pack headers and index files.

use std::num::NonZeroU32;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::crypto::{Key, OVERHEAD, compress, decompress};
use super::id::Id;

/// The size of the header's length, with which a pack ends.
const LENGTH_BYTES: usize = 4;
/// The bit in the type of a header entry that marks a tree.
const TREE_BIT: u8 = 1;
/// The bit in the type of a header entry that marks a compressed blob.
const COMPRESSED_BIT: u8 = 2;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum BlobKind {
    Data,
    Tree,
}

/// A blob, and its place in a pack.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct PackedBlob {
    pub(crate) id: Id,
    #[serde(rename = "type")]
    pub(crate) kind: BlobKind,
    pub(crate) offset: u32,
    pub(crate) length: u32,
    /// Present if the blob is compressed.
    #[serde(skip_serializing_if = "Option::is_none")]
    uncompressed_length: Option<NonZeroU32>,
}

impl PackedBlob {
    /// Compresses and encrypts a blob. Returns its entry, with the offset 0, and its bytes.
    pub(crate) fn seal(key: &Key, kind: BlobKind, id: Id, plain: &[u8]) -> (Self, Vec<u8>) {
        let compressed = compress(plain);
        let is_smaller = compressed.len() < plain.len();
        let sealed = key.encrypt(if is_smaller { &compressed } else { plain });

        let blob = Self {
            id,
            kind,
            offset: 0,
            length: sealed.len() as u32,
            uncompressed_length: NonZeroU32::new(plain.len() as u32).filter(|_| is_smaller),
        };
        (blob, sealed)
    }

    /// Returns the blob's contents, or `None` if its bytes are damaged. Does not check the ID.
    pub(crate) fn open(&self, key: &Key, sealed: &[u8]) -> Option<Vec<u8>> {
        let plain = key.decrypt(sealed)?;
        match self.uncompressed_length {
            Some(length) => decompress(&plain, length.get() as usize),
            None => Some(plain),
        }
    }

    pub(crate) fn plain_length(&self) -> u32 {
        let stored = self.length.saturating_sub(OVERHEAD);
        self.uncompressed_length.map_or(stored, NonZeroU32::get)
    }

    pub(crate) fn range(&self) -> Range<usize> {
        self.offset as usize..self.offset as usize + self.length as usize
    }

    fn write_header_entry(&self, header: &mut Vec<u8>) {
        let tree = u8::from(self.kind == BlobKind::Tree) * TREE_BIT;
        let compressed = u8::from(self.uncompressed_length.is_some()) * COMPRESSED_BIT;

        header.push(tree | compressed);
        header.extend(self.length.to_le_bytes());
        if let Some(length) = self.uncompressed_length {
            header.extend(length.get().to_le_bytes());
        }
        header.extend(self.id.0);
    }
}

/// The contents of an index file.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct IndexFile {
    pub(crate) packs: Vec<IndexedPack>,
    /// Packs that no snapshot used at their `time`. This is an extension of rustic's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) packs_to_delete: Vec<IndexedPack>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct IndexedPack {
    pub(crate) id: Id,
    pub(crate) blobs: Vec<PackedBlob>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) time: Option<String>,
    /// Present if the blobs are unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) size: Option<u64>,
}

impl IndexedPack {
    /// Returns the size that the pack's file must have.
    pub(crate) fn expected_size(&self) -> u64 {
        self.size.unwrap_or_else(|| {
            let blobs: u64 = self.blobs.iter().map(|blob| u64::from(blob.length)).sum();
            blobs + u64::from(OVERHEAD) + (plain_header(&self.blobs).len() + LENGTH_BYTES) as u64
        })
    }
}

/// Appends the header to the blobs of a pack.
pub(crate) fn append_header(key: &Key, blobs: &[PackedBlob], pack: &mut Vec<u8>) {
    let header = key.encrypt(&plain_header(blobs));
    pack.extend_from_slice(&header);
    pack.extend((header.len() as u32).to_le_bytes());
}

/// Returns the number of bytes at the end of a pack that [`parse_header`] needs.
pub(crate) fn header_size(end: &[u8]) -> Option<usize> {
    Some(u32::from_le_bytes(*end.last_chunk()?) as usize + LENGTH_BYTES)
}

/// Returns the blobs that the end of a pack lists, or `None` if it is damaged.
pub(crate) fn parse_header(key: &Key, end: &[u8]) -> Option<Vec<PackedBlob>> {
    let start = end.len().checked_sub(header_size(end)?)?;
    let header = key.decrypt(&end[start..end.len() - LENGTH_BYTES])?;

    let mut rest = header.as_slice();
    let mut blobs = Vec::new();
    let mut offset = 0;
    while let Some([bits]) = take(&mut rest) {
        let length = u32::from_le_bytes(take(&mut rest)?);
        let uncompressed_length = match bits & COMPRESSED_BIT {
            0 => None,
            _ => NonZeroU32::new(u32::from_le_bytes(take(&mut rest)?)),
        };
        let kind = match bits & TREE_BIT {
            0 => BlobKind::Data,
            _ => BlobKind::Tree,
        };

        blobs.push(PackedBlob {
            id: Id(take(&mut rest)?),
            kind,
            offset,
            length,
            uncompressed_length,
        });
        offset = offset.checked_add(length)?;
    }
    Some(blobs)
}

fn plain_header(blobs: &[PackedBlob]) -> Vec<u8> {
    let mut header = Vec::new();
    for blob in blobs {
        blob.write_header_entry(&mut header);
    }
    header
}

fn take<const BYTES: usize>(input: &mut &[u8]) -> Option<[u8; BYTES]> {
    let (taken, rest) = input.split_first_chunk()?;
    *input = rest;
    Some(*taken)
}
