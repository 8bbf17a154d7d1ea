//! The JSON of a directory and its entries.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

use rustix::fs::FileType;
use serde::{Deserialize, Serialize};

use super::id::Id;
use super::{base64_bytes, names};
use crate::tree::{Attribute, Entry, FileTime, Stat};

/// The types of files, each with its name and its bits in Go's `FileMode`.
const TYPES: [(FileType, &str, u32); 7] = [
    (FileType::RegularFile, "file", 0),
    (FileType::Directory, "dir", 1 << 31),
    (FileType::Symlink, "symlink", 1 << 27),
    (FileType::BlockDevice, "dev", 1 << 26),
    (FileType::CharacterDevice, "chardev", 1 << 26 | 1 << 21),
    (FileType::Fifo, "fifo", 1 << 25),
    (FileType::Socket, "socket", 1 << 24),
];
/// The setuid, setgid and sticky bits, in Linux and in Go's `FileMode`.
const SPECIAL_BITS: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
const PERMISSION_BITS: u32 = 0o777;

/// The entries of a directory, sorted by name.
#[derive(Deserialize)]
pub(crate) struct TreeBlob {
    pub(crate) nodes: Option<Vec<Node>>,
}

/// Writes the JSON of a directory, one entry at a time.
pub(crate) struct TreeEncoder(Vec<u8>);

impl TreeEncoder {
    pub(crate) fn new() -> Self {
        Self(br#"{"nodes":["#.to_vec())
    }

    pub(crate) fn push(&mut self, node: &Node) {
        if self.0.ends_with(b"}") {
            self.0.push(b',');
        }
        serde_json::to_writer(&mut self.0, node).expect("a node can be represented as JSON");
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.0.extend(b"]}\n");
        self.0
    }
}

/// An entry of a directory.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Node {
    pub(crate) name: String,
    #[serde(rename = "type")]
    kind: String,
    mode: u32,
    mtime: Option<String>,
    #[serde(skip_deserializing)]
    atime: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ctime: Option<String>,
    uid: u32,
    gid: u32,
    inode: u64,
    #[serde(skip_serializing_if = "is_zero")]
    device_id: u64,
    #[serde(skip_serializing_if = "is_zero")]
    size: u64,
    #[serde(skip_serializing_if = "is_zero")]
    links: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    linktarget: String,
    /// Present if the target is not UTF-8.
    #[serde(with = "base64_bytes", skip_serializing_if = "Vec::is_empty")]
    linktarget_raw: Vec<u8>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    extended_attributes: Vec<NodeAttribute>,
    #[serde(skip_serializing_if = "is_zero")]
    device: u64,
    pub(crate) content: Option<Vec<Id>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) subtree: Option<Id>,
}

#[derive(Serialize, Deserialize)]
struct NodeAttribute {
    name: String,
    #[serde(with = "base64_bytes", default)]
    value: Vec<u8>,
}

impl Node {
    /// Describes an entry. The caller adds the subtree of a directory.
    pub(crate) fn new(name: &OsStr, entry: &Entry) -> Self {
        let stat = &entry.stat;
        let found = TYPES.iter().find(|(kind, ..)| *kind == stat.kind());
        let (_, kind, type_bits) = found.unwrap_or(&TYPES[0]);
        let special = SPECIAL_BITS.iter().filter(|(bit, _)| stat.mode & bit != 0);
        let special_bits: u32 = special.map(|(_, go_bit)| go_bit).sum();

        let target = entry.target.as_os_str();
        let raw_target = target
            .to_str()
            .is_none()
            .then(|| target.as_bytes().to_vec());
        let attributes = entry.attributes.iter().map(|attribute| NodeAttribute {
            name: attribute.name.to_string_lossy().into_owned(),
            value: attribute.value.clone(),
        });
        let ids = entry.chunks.iter().map(|chunk| chunk.id);
        let modified = stat.modified.to_rfc3339();

        Self {
            name: names::escape(name),
            kind: (*kind).to_owned(),
            mode: type_bits | special_bits | stat.mode & PERMISSION_BITS,
            mtime: Some(modified.clone()),
            atime: Some(modified),
            ctime: stat.changed.map(FileTime::to_rfc3339),
            uid: stat.uid,
            gid: stat.gid,
            inode: stat.inode,
            device_id: stat.file_system,
            size: stat.size,
            links: stat.links,
            linktarget: target.to_string_lossy().into_owned(),
            linktarget_raw: raw_target.unwrap_or_default(),
            extended_attributes: attributes.collect(),
            device: stat.device,
            content: stat.is_file().then(|| ids.collect()),
            subtree: None,
        }
    }

    /// Returns the entry in `directory`, without its chunks, or `None` if the node is invalid.
    pub(crate) fn to_entry(&self, directory: &Path) -> Option<Entry> {
        let (kind, ..) = TYPES.iter().find(|(_, name, _)| *name == self.kind)?;
        let special = SPECIAL_BITS.iter().filter(|(_, bit)| self.mode & bit != 0);
        let special_bits: u32 = special.map(|(linux_bit, _)| linux_bit).sum();

        let time = |text: &Option<String>| FileTime::from_rfc3339(text.as_ref()?);
        let stat = Stat {
            mode: kind.as_raw_mode() | special_bits | self.mode & PERMISSION_BITS,
            uid: self.uid,
            gid: self.gid,
            size: 0,
            modified: time(&self.mtime).unwrap_or_default(),
            changed: time(&self.ctime),
            inode: self.inode,
            file_system: self.device_id,
            links: self.links,
            device: self.device,
        };

        let mut entry = Entry::new(directory.join(names::unescape(&self.name)?), stat);
        entry.target = match &self.linktarget_raw[..] {
            [] => self.linktarget.clone().into(),
            raw => OsString::from_vec(raw.to_vec()).into(),
        };
        let attributes = self.extended_attributes.iter().map(|attribute| Attribute {
            name: attribute.name.clone().into(),
            value: attribute.value.clone(),
        });
        entry.attributes = attributes.filter(Attribute::is_portable).collect();
        entry.attributes.sort();
        Some(entry)
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}
