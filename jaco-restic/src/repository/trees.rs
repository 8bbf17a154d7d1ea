//! Converts between the entries of a volume and the trees of a snapshot.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use jaco_core::ports::volume_worker::JobFailure;
use rustix::fs::FileType;

use super::{BlobReader, BlobWriter};
use crate::failure::{JobResult, damaged, shown};
use crate::format::id::Id;
use crate::format::node::{Node, TreeBlob, TreeEncoder};
use crate::format::pack::BlobKind;
use crate::format::snapshot::{DEPLOYMENT, VOLUME};
use crate::parallel;
use crate::tree::{Chunk, Entry, FileTime, Stat};

/// The trees of one level are read in at most this many parts, since each needs its own calls.
const MAX_PARTS: usize = 8;
const MIN_TREES_PER_PART: usize = 8;

/// The part of a snapshot's volume that could be read.
#[derive(Default)]
pub(crate) struct LoadedVolume {
    /// The entries whose chunks all have a place, in the order of their paths.
    pub(crate) entries: Vec<Entry>,
    /// The first reason why an entry is left out.
    failure: Option<JobFailure>,
    pub(crate) unreadable_trees: Vec<Id>,
}

/// A directory whose entries are still to be read.
struct PendingDirectory {
    path: PathBuf,
    tree: Id,
}

/// The position of a directory among the entries, and those of its children.
struct ListedDirectory {
    position: usize,
    children: Vec<usize>,
}

impl LoadedVolume {
    /// Returns the entries, unless any is left out.
    pub(crate) fn complete(self) -> JobResult<Vec<Entry>> {
        self.failure.map_or(Ok(self.entries), Err)
    }

    /// Reads trees, and calls `add` with the position of each and its nodes.
    fn read_trees(
        &mut self,
        reader: BlobReader<'_>,
        trees: &[Id],
        mut add: impl FnMut(&mut Self, usize, Vec<Node>),
    ) -> JobResult<()> {
        reader.read_each(BlobKind::Tree, trees, |position, json| {
            match json.and_then(|json| parse_tree(&json)) {
                Ok(nodes) => add(self, position, nodes),
                Err(failure) => {
                    self.unreadable_trees.push(trees[position]);
                    self.failure.get_or_insert(failure);
                }
            }
            Ok(())
        })
    }

    fn add(&mut self, entry: JobResult<Entry>, node: &Node) -> Option<PendingDirectory> {
        match entry {
            Ok(entry) => {
                let tree = node.subtree.filter(|_| entry.stat.is_directory());
                let pending = tree.map(|tree| PendingDirectory {
                    path: entry.path.clone(),
                    tree,
                });
                self.entries.push(entry);
                pending
            }
            Err(failure) => {
                self.failure.get_or_insert(failure);
                None
            }
        }
    }
}

/// Reads the entries of the volume in a snapshot, one level of directories at a time.
pub(crate) fn load_volume(reader: BlobReader<'_>, root: Id) -> JobResult<LoadedVolume> {
    let mut volume = LoadedVolume::default();
    let mut level = Vec::new();
    volume.read_trees(reader, &[root], |volume, _, nodes| {
        if let Some(node) = nodes.iter().find(|node| node.name == VOLUME) {
            let entry = to_entry(reader, node, Path::new("")).map(|entry| Entry {
                path: PathBuf::new(),
                ..entry
            });
            level.extend(volume.add(entry, node));
        }
    })?;
    if level.is_empty() {
        let failure = JobFailure::other("the snapshot does not contain a volume");
        volume.failure.get_or_insert(failure);
    }

    while !level.is_empty() {
        let directories = std::mem::take(&mut level);
        let size = directories
            .len()
            .div_ceil(MAX_PARTS)
            .max(MIN_TREES_PER_PART);

        for (part, below) in parallel::map(directories.chunks(size), |part| {
            load_directories(reader, part)
        })? {
            volume.entries.extend(part.entries);
            volume.unreadable_trees.extend(part.unreadable_trees);
            volume.failure = volume.failure.or(part.failure);
            level.extend(below);
        }
    }

    volume
        .entries
        .sort_by(|left, right| left.path.cmp(&right.path));
    Ok(volume)
}

/// Returns the entries of some directories, and the directories among those.
fn load_directories(
    reader: BlobReader<'_>,
    directories: &[PendingDirectory],
) -> JobResult<(LoadedVolume, Vec<PendingDirectory>)> {
    let trees: Vec<Id> = directories.iter().map(|pending| pending.tree).collect();
    let mut part = LoadedVolume::default();
    let mut below = Vec::new();

    part.read_trees(reader, &trees, |part, position, nodes| {
        for node in nodes {
            let entry = to_entry(reader, &node, &directories[position].path);
            below.extend(part.add(entry, &node));
        }
    })?;
    Ok((part, below))
}

/// Reads the description of the deployment in a snapshot, if it has one.
pub(crate) fn load_deployment(reader: BlobReader<'_>, root: Id) -> JobResult<Option<String>> {
    let nodes = parse_tree(&reader.read(BlobKind::Tree, root)?)?;
    let Some(node) = nodes.iter().find(|node| node.name == DEPLOYMENT) else {
        return Ok(None);
    };

    let mut text = Vec::new();
    for id in node.content.iter().flatten() {
        text.extend(reader.read(BlobKind::Data, *id)?);
    }
    Ok(Some(String::from_utf8_lossy_owned(text)))
}

/// Stores the trees of a volume and the description of its deployment. Returns the root tree.
pub(crate) fn store_volume(
    writer: &BlobWriter<'_>,
    entries: &[Entry],
    deployment: Option<&str>,
) -> JobResult<Id> {
    let mut root = TreeEncoder::new();
    if let Some(text) = deployment {
        let stat = Stat {
            mode: FileType::RegularFile.as_raw_mode() | 0o600,
            modified: FileTime::now(),
            ..Stat::default()
        };
        let mut entry = Entry::new(PathBuf::new(), stat);
        entry.set_chunks(vec![writer.store_chunk(text.as_bytes())?]);
        root.push(&Node::new(DEPLOYMENT.as_ref(), &entry));
    }

    if entries.is_empty() {
        return Err(JobFailure::other("the volume has not been read"));
    }

    // A tree needs the IDs of those below it, so the deepest level comes first.
    let mut below = HashMap::new();
    for level in levels(entries).iter().rev() {
        let stored = parallel::map(level.iter(), |directory| {
            let mut tree = TreeEncoder::new();
            for child in &directory.children {
                tree.push(&to_node(&entries[*child], below.get(child)));
            }
            Ok((directory.position, writer.store_tree(&tree.finish())?))
        })?;
        below = HashMap::from_iter(stored);
    }

    root.push(&to_node(&entries[0], below.get(&0)));
    writer.store_tree(&root.finish())
}

/// Returns the directories at each depth, beginning with the root.
fn levels(entries: &[Entry]) -> Vec<Vec<ListedDirectory>> {
    let mut levels: Vec<Vec<ListedDirectory>> = Vec::new();

    for (position, entry) in entries.iter().enumerate() {
        let depth = entry.path.iter().count();
        if depth > 0 {
            let parent = levels[depth - 1]
                .last_mut()
                .expect("a directory precedes its contents");
            parent.children.push(position);
        }

        if entry.stat.is_directory() {
            levels.resize_with(levels.len().max(depth + 1), Vec::new);
            levels[depth].push(ListedDirectory {
                position,
                children: Vec::new(),
            });
        }
    }
    levels
}

fn to_node(entry: &Entry, subtree: Option<&Id>) -> Node {
    let mut node = Node::new(entry.path.file_name().unwrap_or(VOLUME.as_ref()), entry);
    node.subtree = subtree.copied();
    node
}

pub(super) fn parse_tree(json: &[u8]) -> JobResult<Vec<Node>> {
    let tree = serde_json::from_slice::<TreeBlob>(json);
    let tree = tree.map_err(|error| JobFailure::other(format!("cannot parse a tree: {error}")))?;
    Ok(tree.nodes.unwrap_or_default())
}

fn to_entry(reader: BlobReader<'_>, node: &Node, directory: &Path) -> JobResult<Entry> {
    let invalid = || damaged(format_args!("{} has an invalid entry", shown(directory)));
    let mut entry = node.to_entry(directory).ok_or_else(invalid)?;

    let ids = node.content.iter().flatten();
    let chunks = ids.filter(|_| entry.stat.is_file()).map(|&id| {
        let place = reader.index.place(BlobKind::Data, id);
        let (_, blob) = place.ok_or_else(|| reader.index.missing(id))?;
        let length = blob.plain_length();
        Ok(Chunk { id, length })
    });
    let chunks = chunks.collect::<JobResult<_>>().map_err(|mut failure| {
        failure.message += &format!(", in {}", shown(&entry.path));
        failure
    })?;

    entry.set_chunks(chunks);
    Ok(entry)
}
