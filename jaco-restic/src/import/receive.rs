//! Builds a volume from the stream of a folder, which is untrusted.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};

use jaco_core::ports::volume_worker::{JobRequest, tree_stream};

use super::frame::{BLOCK_BYTES, FileBlocks, ImportFrame, ListedEntry};
use crate::capture::block_hashes::BlockHashes;
use crate::daemon_input::DaemonInput;
use crate::failure::{IoContext, JobResult, shown};
use crate::repository::FileCalls;
use crate::restore::flush::flushing;
use crate::restore::pieces::data_runs;
use crate::restore::unpack::{create, set_metadata};
use crate::tree::{Entry, RootIds, STAGE_IN_VOLUME, attributes};

/// Fills the empty directory `root`, and returns once it is on disk.
pub(crate) fn receive(
    root: &Path,
    calls: &dyn FileCalls,
    request: &JobRequest,
    root_ids: RootIds,
) -> JobResult<()> {
    let mut input = DaemonInput::new(calls, request);

    flushing(root, || {
        let entries = build(root, &mut input).or_cannot("fill", Path::new(""))?;
        for mut entry in entries {
            RootIds::default().translate(root_ids, &mut entry);
            finish(root, &entry).or_cannot("set the metadata of", &entry.path)?;
        }
        Ok(())
    })
}

/// Creates all entries with their contents, and returns them.
fn build(root: &Path, input: &mut impl Read) -> io::Result<Vec<Entry>> {
    let mut key = [0; 16];
    input.read_exact(&mut [0; tree_stream::MAGIC.len()])?;
    input.read_exact(&mut key)?;
    let key = BlockHashes::with_key(&key);

    let mut tree = ReceivedTree {
        root: root.to_owned(),
        ..ReceivedTree::default()
    };
    fs::create_dir(root.join(STAGE_IN_VOLUME))?;
    let mut buffer = vec![0; BLOCK_BYTES];
    let mut selected = None;

    loop {
        match (ImportFrame::read(input)?, &selected) {
            (ImportFrame::Contents { number, size }, _) => {
                let file = File::options()
                    .read(true)
                    .write(true)
                    .create(true)
                    .truncate(false)
                    .open(tree.staged(number))?;
                file.set_len(size)?;
                tree.contents.entry(number).or_default().resize(size);
                selected = Some((number, file));
            }
            (ImportFrame::Block(offset), Some((number, file))) => {
                let blocks = tree.contents.entry(*number).or_default();
                let block = &mut buffer[..blocks.length_at(offset)];
                input.read_exact(block)?;

                write_block(file, offset, block, blocks.has_data_at(offset))?;
                blocks.read(file, offset, block, &key)?;
            }
            (ImportFrame::Block(_), None) => return Err(io::ErrorKind::InvalidData.into()),
            (ImportFrame::Entry(listed), _) => tree.add(*listed)?,
            (ImportFrame::End, _) => break,
        }
    }

    fs::remove_dir_all(root.join(STAGE_IN_VOLUME))?;
    Ok(tree.entries)
}

/// Leaves holes for zeros, unless there is older data to overwrite.
fn write_block(file: &File, offset: u64, block: &[u8], has_data: bool) -> io::Result<()> {
    if has_data {
        return file.write_all_at(block, offset);
    }

    data_runs(offset, block)
        .into_iter()
        .try_for_each(|run| file.write_all_at(&block[run.clone()], offset + run.start as u64))
}

fn finish(root: &Path, entry: &Entry) -> io::Result<()> {
    let place = root.join(&entry.path);
    set_metadata(&place, entry)?;

    let kept = attributes::of_path(&place)?;
    match entry
        .attributes
        .iter()
        .find(|wanted| kept.iter().all(|kept| kept.name != wanted.name))
    {
        Some(lost) => Err(io::Error::other(format!(
            "the disk rejects the attribute {:?}",
            lost.name
        ))),
        None => Ok(()),
    }
}

#[derive(Default)]
struct ReceivedTree {
    root: PathBuf,
    contents: HashMap<u64, FileBlocks>,
    /// The first name of each inode.
    names: HashMap<u64, PathBuf>,
    directories: HashSet<PathBuf>,
    entries: Vec<Entry>,
}

impl ReceivedTree {
    fn staged(&self, number: u64) -> PathBuf {
        self.root.join(STAGE_IN_VOLUME).join(number.to_string())
    }

    /// Creates a new name in a directory of this import, so it can follow no symbolic link.
    fn add(&mut self, listed: ListedEntry) -> io::Result<()> {
        let ListedEntry { number, digest, .. } = listed;
        let entry = listed.into_entry();
        let path = &entry.path;
        let place = self.root.join(path);

        let is_inside = path
            .components()
            .all(|part| matches!(part, Component::Normal(_)))
            && path.parent().map_or(entry.stat.is_directory(), |parent| {
                self.directories.contains(parent)
            });
        let is_intact = !entry.stat.is_file()
            || self.contents.get(&number).map(FileBlocks::digest) == Some(digest);
        if !is_inside || !is_intact {
            return Err(io::Error::other(format!(
                "{} has not arrived intact",
                shown(path)
            )));
        }

        if entry.stat.is_directory() {
            // A new ext4 disk has `lost+found` already.
            if path.parent().is_some()
                && !(path == "lost+found" && !place.is_symlink() && place.is_dir())
            {
                create(&self.root, &entry)?;
            }
            self.directories.insert(path.clone());
        } else if let Some(first) = self.names.get(&number) {
            return fs::hard_link(first, place);
        } else {
            if entry.stat.is_file() {
                fs::hard_link(self.staged(number), &place)?;
            } else {
                create(&self.root, &entry)?;
            }
            self.names.insert(number, place);
        }

        self.entries.push(entry);
        Ok(())
    }
}
