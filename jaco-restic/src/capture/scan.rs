//! Compares a volume with the entries that were read before.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

use crate::failure::{IoContext, JobResult};
use crate::tree::{Entry, Stat, attributes, has_vanished, walk};

/// The files of a volume on disk.
pub(super) struct VolumeFiles {
    pub(super) root: PathBuf,
    root_device: u64,
}

/// A listing in which all entries are complete, except for the regular files that have changed.
pub(super) struct Scan<'a> {
    pub(super) entries: Vec<Entry>,
    pub(super) changed: Vec<ChangedFile<'a>>,
}

pub(super) struct ChangedFile<'a> {
    /// The position among the entries.
    pub(super) position: usize,
    /// The same inode as it was read before.
    pub(super) earlier: Option<&'a Entry>,
}

/// A listing, and the positions of the files in it that must be read.
pub(super) struct Pass {
    pub(super) entries: Vec<Entry>,
    pub(super) unread: Vec<usize>,
}

impl VolumeFiles {
    pub(super) fn new(root: PathBuf) -> JobResult<Self> {
        let root_device = fs::metadata(&root).or_cannot("read", Path::new(""))?.dev();
        Ok(Self { root, root_device })
    }

    /// Lists the volume, and takes the contents of unchanged inodes from `known`.
    pub(super) fn scan<'a>(&self, known: &'a [Entry]) -> JobResult<Scan<'a>> {
        let by_inode = known.iter().map(|entry| (entry.stat.identity(), entry));
        let by_inode: HashMap<_, _> = by_inode.collect();

        let mut entries = Vec::with_capacity(known.len());
        let mut changed = Vec::new();
        walk(&self.root, |path, stat| {
            let earlier = by_inode.get(&stat.identity()).copied();
            if let Some(earlier) = earlier.filter(|earlier| earlier.stat == stat) {
                entries.push(earlier.renamed(path));
            } else if stat.is_file() {
                let position = entries.len();
                let earlier = earlier.filter(|earlier| earlier.stat.is_file());
                changed.push(ChangedFile { position, earlier });
                entries.push(Entry::new(path, stat));
            } else {
                entries.extend(self.describe(Entry::new(path, stat))?);
            }
            Ok(())
        })?;
        Ok(Scan { entries, changed })
    }

    /// Returns true if the volume has exactly the paths and the metadata of `entries`.
    pub(super) fn matches(&self, entries: &[Entry]) -> JobResult<bool> {
        let mut expected = entries.iter();
        let mut is_equal = true;
        walk(&self.root, |path, stat| {
            let entry = expected.next();
            is_equal &= entry.is_some_and(|entry| {
                entry.stat == stat && entry.path.as_os_str() == path.as_os_str()
            });
            Ok(())
        })?;
        Ok(is_equal && expected.next().is_none())
    }

    /// Opens a regular file. Returns `None` if the path has become something else.
    pub(super) fn open(&self, path: &Path) -> JobResult<Option<(File, Stat)>> {
        // A pipe would block, and a symbolic link could lead out of the volume.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let opened = rustix::fs::open(self.root.join(path), flags, Mode::empty());
        let file = match opened.map_err(io::Error::from) {
            Err(error) if has_vanished(&error) => return Ok(None),
            opened => File::from(opened.or_cannot("open", path)?),
        };

        let stat = self.stat(&file, path)?;
        Ok(stat.is_file().then_some((file, stat)))
    }

    pub(super) fn stat(&self, file: &File, path: &Path) -> JobResult<Stat> {
        let metadata = file.metadata().or_cannot("read", path)?;
        Ok(Stat::new(&metadata, self.root_device))
    }

    /// Writes the changed pages of a file to disk, if it still exists.
    pub(super) fn flush(&self, path: &Path) {
        if let Ok(Some((file, _))) = self.open(path) {
            drop(file.sync_data());
        }
    }

    /// Completes an entry that is not a regular file. Returns `None` if it has vanished.
    fn describe(&self, mut entry: Entry) -> JobResult<Option<Entry>> {
        if let Some(changed) = entry.stat.changed {
            changed.wait_until_past();
        }

        let path = self.root.join(&entry.path);
        let mut read = || {
            entry.attributes = attributes::of_path(&path)?;
            if entry.stat.is_symlink() {
                entry.target = fs::read_link(&path)?;
            }
            io::Result::Ok(())
        };
        match read() {
            // A directory stays, since its name may be back by the time it is listed.
            Err(error) if has_vanished(&error) || error.kind() == io::ErrorKind::InvalidInput => {
                entry.stat.changed = None;
                Ok(entry.stat.is_directory().then_some(entry))
            }
            read => read.or_cannot("read", &entry.path).map(|()| Some(entry)),
        }
    }
}

impl Scan<'_> {
    /// Keeps the earlier version of the changed files that `is_deferred` selects, so that the next
    /// scan finds them again. Returns their paths.
    pub(super) fn defer(&mut self, is_deferred: impl Fn(&Stat, &Entry) -> bool) -> Vec<PathBuf> {
        let mut paths = Vec::new();
        self.changed.retain(|file| {
            let entry = &mut self.entries[file.position];
            let earlier = file
                .earlier
                .filter(|earlier| is_deferred(&entry.stat, earlier));
            if let Some(earlier) = earlier {
                paths.push(entry.path.clone());
                *entry = earlier.renamed(entry.path.clone());
            }
            earlier.is_none()
        });
        paths
    }

    pub(super) fn into_pass(self) -> Pass {
        Pass {
            entries: self.entries,
            unread: self.changed.iter().map(|file| file.position).collect(),
        }
    }
}
