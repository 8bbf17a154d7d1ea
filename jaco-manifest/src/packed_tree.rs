//! Large binds, whose files are stored in a few blobs and not listed in the deployment.
//!
//! A *pack* is a blob with one line of JSON that lists its parts, followed by their bytes. A file
//! that is larger than a pack continues in the next one. Where a pack ends depends on its last
//! file, and not on what came before. After an edit among 50,000 files, a deploy thus uploads one
//! pack, and the revisions share all others.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::blob_source::CarriedFile;
use crate::bounds::{MAX_CONTENTS, MAX_PACKED_BYTES, MAX_PACKED_FILES};
use crate::paths::{is_env_file, stays_inside};
use crate::spec::{Content, FileEntry, PackedTree};
use crate::values::hash::sha256_hex;

/// The path of a packed folder in its mount. That of a single file is empty.
const FOLDER: &str = ".";
/// Maximum number of files in a bind that is listed. The form is part of the spec hash, so a lower
/// number would replace running containers.
pub(crate) const MAX_LISTED_FILES: usize = 3_000;
/// Maximum size of the files in one pack, in bytes.
const MAX_PACK_BYTES: usize = 4 << 20;
/// Average size of a pack, if each file counts with [`FILE_WEIGHT`] more than its bytes.
const USUAL_PACK_BYTES: usize = 1 << 20;
const FILE_WEIGHT: usize = 4096;

/// Packs that do not match their [`PackedTree`].
#[derive(Debug, thiserror::Error)]
#[error("the files of a bind are damaged; deploy them again")]
pub struct DamagedPack;

/// The files of a [`PackedTree`], in the form of a small bind.
#[derive(Debug, Default)]
pub struct UnpackedTree {
    pub files: Vec<FileEntry>,
    /// The bytes, by the `content` of each file. That key is unique, but not the file's hash.
    pub contents: BTreeMap<String, Content>,
}

/// A file, or as much of it as one pack has.
#[derive(Serialize, Deserialize)]
struct PackedFile {
    path: String,
    mode: u32,
    size: usize,
}

/// Returns true if a bind is too large for a list in each revision, or for a node's memory.
pub fn is_large(files: usize, bytes: u64) -> bool {
    files > MAX_LISTED_FILES || bytes > MAX_CONTENTS as u64
}

impl PackedTree {
    pub(crate) fn is_within_limits(&self) -> bool {
        self.files <= MAX_PACKED_FILES && self.bytes <= MAX_PACKED_BYTES
    }

    /// Returns the paths of the files, from those packs that have their bytes in `contents`.
    pub(crate) fn paths(&self, contents: &BTreeMap<String, Content>) -> BTreeSet<String> {
        self.packs
            .iter()
            .filter_map(|hash| split(contents.get(hash)?.bytes()?).ok())
            .flat_map(|(parts, _)| parts)
            .map(|part| part.path)
            .collect()
    }
}

/// Builds the packs of a bind, and passes each to a function that stores it and returns its hash.
pub(crate) struct Packer<F> {
    keep: F,
    tree: PackedTree,
    is_folder: bool,
    parts: Vec<PackedFile>,
    bytes: Vec<u8>,
}

impl<F: Fn(Vec<u8>) -> String> Packer<F> {
    pub(crate) fn new(keep: F) -> Self {
        Self {
            keep,
            tree: PackedTree::default(),
            is_folder: false,
            parts: Vec::new(),
            bytes: Vec::new(),
        }
    }

    /// Adds a file. Files must come in the order of their paths.
    pub(crate) fn add(&mut self, path: &str, mode: u32, file: &[u8]) {
        self.tree.files += 1;
        self.tree.bytes += file.len() as u64;
        self.is_folder |= !path.is_empty();
        if is_env_file(path) {
            self.tree
                .env_files
                .insert(path.to_owned(), sha256_hex(file));
        }

        let empty = file.is_empty().then_some(file);
        for chunk in file.chunks(MAX_PACK_BYTES).chain(empty) {
            if self.bytes.len() + chunk.len() > MAX_PACK_BYTES {
                self.end_pack();
            }
            self.bytes.extend_from_slice(chunk);
            self.parts.push(PackedFile {
                path: path.to_owned(),
                mode,
                size: chunk.len(),
            });
        }

        if ends_pack(path, file.len()) {
            self.end_pack();
        }
    }

    /// Returns the one entry that stands for all files.
    pub(crate) fn finish(mut self) -> CarriedFile {
        if !self.parts.is_empty() {
            self.end_pack();
        }

        CarriedFile {
            path: if self.is_folder { FOLDER } else { "" }.to_owned(),
            mode: 0o755,
            content: sha256_hex(self.tree.packs.concat().as_bytes()),
            packed: Some(self.tree),
        }
    }

    fn end_pack(&mut self) {
        let mut pack = serde_json::to_vec(&self.parts).expect("parts are plain data");
        pack.push(b'\n');
        pack.append(&mut self.bytes);

        self.parts.clear();
        self.tree.packs.push((self.keep)(pack));
    }
}

/// Draws a lot from the path. The larger the file, the more likely it ends its pack.
fn ends_pack(path: &str, size: usize) -> bool {
    let hash = sha256_hex(path.as_bytes());
    let lot = usize::from_str_radix(&hash[..7], 16).expect("a hash is hexadecimal");

    lot % USUAL_PACK_BYTES < size + FILE_WEIGHT
}

/// Reads the packs of a bind in order. They come from a client, so nothing in them is trusted.
pub struct Unpacker<'a> {
    tree: &'a PackedTree,
    files: Vec<(PackedFile, Vec<u8>)>,
    bytes: u64,
}

impl<'a> Unpacker<'a> {
    /// Starts before the first pack of `tree`.
    pub fn new(tree: &'a PackedTree) -> Self {
        Self {
            tree,
            files: Vec::new(),
            bytes: 0,
        }
    }

    /// Adds the next pack.
    ///
    /// # Errors
    ///
    /// Fails if the pack is malformed, has more than the tree declares, or has a path that leads
    /// out of the bind.
    pub fn add(&mut self, pack: &[u8]) -> Result<(), DamagedPack> {
        let (parts, mut rest) = split(pack)?;
        self.bytes += rest.len() as u64;
        if self.bytes > self.tree.bytes {
            return Err(DamagedPack);
        }

        for part in parts {
            let bytes = rest.split_off(..part.size).ok_or(DamagedPack)?;
            let has_room = self.files.len() < self.tree.files;

            match self.files.last_mut() {
                Some((last, file)) if last.path == part.path => file.extend_from_slice(bytes),
                _ if has_room && stays_inside(&part.path) => {
                    self.files.push((part, bytes.to_vec()));
                }
                _ => return Err(DamagedPack),
            }
        }
        Ok(())
    }

    /// Returns the files after the last pack.
    ///
    /// # Errors
    ///
    /// Fails if some are missing.
    pub fn finish(self) -> Result<UnpackedTree, DamagedPack> {
        if (self.files.len(), self.bytes) != (self.tree.files, self.tree.bytes) {
            return Err(DamagedPack);
        }

        let tree = sha256_hex(self.tree.packs.concat().as_bytes());
        let mut unpacked = UnpackedTree::default();
        for (number, (part, bytes)) in self.files.into_iter().enumerate() {
            let content = format!("{tree}/{number}");
            unpacked
                .contents
                .insert(content.clone(), Content::of(bytes));
            unpacked.files.push(FileEntry::from(CarriedFile {
                path: part.path,
                mode: part.mode,
                content,
                packed: None,
            }));
        }
        Ok(unpacked)
    }
}

/// Returns the parts of a pack, and their bytes.
fn split(pack: &[u8]) -> Result<(Vec<PackedFile>, &[u8]), DamagedPack> {
    let end = pack.iter().position(|byte| *byte == b'\n');
    let (list, rest) = pack.split_at(end.ok_or(DamagedPack)?);
    let parts = serde_json::from_slice(list).map_err(|_| DamagedPack)?;

    Ok((parts, &rest[1..]))
}
