//! The directories of a volume on its node, and the record of the tree that is prepared for it.
//!
//! ```text
//! home/                      the engine's directory for the volume
//!   _data/                   the volume's data
//!   jaco-generation/         the mark of its generation
//!   jaco-prepared.json       the record, which exists only while its tree is verified
//!   jaco-prepared/tree/      the prepared tree, and after a switch the old data
//!   jaco-prepared/earlier/   the tree that was prepared before, while the next one is unpacked
//! ```
//!
//! If `_data` cannot be exchanged, as when it is a symbolic link or a mount point, the stage is in
//! the volume instead. That volume must be empty.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use jaco_core::ports::volume_worker::wire::{DATA, HOME};
use jaco_core::ports::volume_worker::{JobFailure, JobFailureKind};
use rustix::fs::{AtFlags, CWD, RenameFlags, StatxAttributes, StatxFlags, renameat_with, statx};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::unpack::create_private_directory;
use crate::failure::{IoContext, JobResult, shown};
use crate::format::snapshot::VOLUME;
use crate::format::to_json;
use crate::tree::{FileTime, STAGE_IN_VOLUME, Stat, attributes, walk};

const RECORD: &str = "jaco-prepared.json";
const NEW_RECORD: &str = "jaco-prepared.json.new";
/// The first part of `wire::PREPARED_TREE`.
const STAGE_IN_HOME: &str = "jaco-prepared";
/// The directory that the root of an empty ext4 file system has.
const LOST_AND_FOUND: &str = "lost+found";
/// The unit of `st_blocks`, in bytes.
const SECTOR_BYTES: u64 = 512;

pub(crate) struct VolumePlace {
    /// Mounted only if the volume is writable.
    pub(super) home: PathBuf,
    /// The root directory of the volume's files.
    pub(crate) data: PathBuf,
}

/// The directory in which trees are prepared.
pub(super) struct Stage {
    pub(super) directory: PathBuf,
    pub(super) is_in_volume: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct PreparedRecord {
    pub(super) snapshot: String,
    /// The inode of the tree's root. Once the volume's root has it, the exchange has happened.
    pub(super) inode: u64,
    /// The modification time of the tree's root, which a switch can change.
    pub(super) modified: FileTime,
    pub(super) is_in_volume: bool,
    pub(super) phase: Phase,
}

/// The progress of a switch from a stage in the volume. An exchange needs no phases.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Phase {
    Prepared,
    Moving,
    Moved,
}

impl VolumePlace {
    /// Finds a volume among the mounts in `directory`.
    pub(crate) fn find(directory: &Path) -> Self {
        let home = directory.join(HOME);

        // The volume's own mount keeps showing the old directory after an exchange.
        let data = if holds_plain_data(&home) {
            home.join(DATA)
        } else {
            directory.join(VOLUME)
        };
        Self { home, data }
    }

    /// Removes the record and all trees but the volume's own.
    pub(crate) fn drop_prepared(&self) -> JobResult<()> {
        self.require_writable()?;
        self.remove_record()?;
        self.stage(false).remove()?;
        self.stage(true).remove()
    }

    pub(super) fn stage(&self, is_in_volume: bool) -> Stage {
        let directory = if is_in_volume {
            self.data.join(STAGE_IN_VOLUME)
        } else {
            self.home.join(STAGE_IN_HOME)
        };

        Stage {
            directory,
            is_in_volume,
        }
    }

    /// Creates the stage next to the data if the two can be exchanged, and otherwise in the volume.
    pub(super) fn choose_stage(&self) -> JobResult<Stage> {
        if self.data.starts_with(&self.home) {
            let stage = self.stage(false);
            stage.ensure()?;
            if stage.supports_exchange()? {
                return Ok(stage);
            }
            stage.remove()?;
        }

        if self.names()?.iter().any(|name| name != LOST_AND_FOUND) {
            return Err(JobFailure::new(
                JobFailureKind::NoRoom,
                "the volume's directory cannot be replaced in one step, since it is a mount point \
                 or a symbolic link, or its file system cannot exchange directories",
            ));
        }
        let stage = self.stage(true);
        stage.ensure()?;
        Ok(stage)
    }

    /// Removes the record, and makes room for a new tree. If `keeps_tree`, the prepared tree
    /// becomes the earlier one, and the time of its verification is returned.
    pub(super) fn set_aside(&self, stage: &Stage, keeps_tree: bool) -> JobResult<Option<FileTime>> {
        let verified_at = self.verified_at();
        self.remove_record()?;
        stage.remove_earlier_tree()?;

        if keeps_tree && fs::rename(stage.tree(), stage.earlier_tree()).is_ok() {
            return Ok(verified_at);
        }
        stage.remove_part(&stage.tree())?;
        Ok(None)
    }

    /// Returns the record. One that cannot be parsed counts as none.
    pub(super) fn record(&self) -> JobResult<Option<PreparedRecord>> {
        self.require_writable()?;

        match fs::read(self.home.join(RECORD)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            json => Ok(serde_json::from_slice(&json.or_cannot("read", Path::new(RECORD))?).ok()),
        }
    }

    /// Returns the path of the tree that a record describes, if it is still in its stage.
    pub(super) fn prepared_tree(&self, record: &PreparedRecord) -> Option<PathBuf> {
        let tree = self.stage(record.is_in_volume).tree();
        let is_there = record.phase == Phase::Prepared && inode(&tree) == Some(record.inode);
        is_there.then_some(tree)
    }

    /// Returns true if a snapshot is prepared outside the volume, and unchanged since its
    /// verification.
    pub(crate) fn has_verified_tree(&self, snapshot: &str) -> JobResult<bool> {
        let record = self.record()?;
        let record = record.filter(|record| record.snapshot == snapshot && !record.is_in_volume);
        let Some(tree) = record.and_then(|record| self.prepared_tree(&record)) else {
            return Ok(false);
        };

        let verified_at = self.verified_at();
        let mut is_unchanged = true;
        walk(&tree, |_, stat| {
            is_unchanged &= stat.changed <= verified_at;
            Ok(())
        })?;
        Ok(is_unchanged)
    }

    pub(super) fn record_prepared(&self, stage: &Stage, snapshot: &str) -> JobResult<()> {
        let root = fs::metadata(stage.tree()).or_cannot("read", Path::new(STAGE_IN_HOME))?;

        self.write_record(&PreparedRecord {
            snapshot: snapshot.to_owned(),
            inode: root.ino(),
            modified: Stat::new(&root, 0).modified,
            is_in_volume: stage.is_in_volume,
            phase: Phase::Prepared,
        })
    }

    pub(super) fn write_record(&self, record: &PreparedRecord) -> JobResult<()> {
        let write = || {
            let mut file = File::create(self.home.join(NEW_RECORD))?;
            file.write_all(&to_json(record))?;
            file.sync_all()?;

            fs::rename(self.home.join(NEW_RECORD), self.home.join(RECORD))?;
            sync_directory(&self.home)
        };
        write().or_cannot("write", Path::new(RECORD))
    }

    /// Fails if a file of the volume is protected against removal.
    pub(crate) fn require_removable(&self) -> JobResult<()> {
        require_unprotected(&self.data, "the volume")
    }

    /// Removes everything in the volume but a stage.
    pub(super) fn remove_data(&self) -> JobResult<()> {
        for name in self.names()? {
            remove_all(&self.data.join(&name)).or_cannot("remove", Path::new(&name))?;
        }
        Ok(())
    }

    /// Returns the disk space of the volume's data.
    pub(super) fn occupied_bytes(&self) -> JobResult<u64> {
        let mut bytes = 0;
        walk(&self.data, |path, stat| {
            let metadata = fs::symlink_metadata(self.data.join(&path)).or_cannot("read", &path)?;
            bytes += metadata.blocks() * SECTOR_BYTES / stat.links.max(1);
            Ok(())
        })?;
        Ok(bytes)
    }

    /// Returns the time of the record, which is written right after the verification.
    fn verified_at(&self) -> Option<FileTime> {
        let record = fs::metadata(self.home.join(RECORD)).ok()?;
        Some(Stat::new(&record, 0).modified)
    }

    fn require_writable(&self) -> JobResult<()> {
        let read_only = || JobFailure::other("the volume is mounted read-only");
        self.home.is_dir().ok_or_else(read_only)
    }

    /// Returns the names in the volume's root, except that of a stage.
    fn names(&self) -> JobResult<Vec<OsString>> {
        let mut names = names_in(&self.data).or_cannot("list", Path::new(""))?;
        names.retain(|name| name != STAGE_IN_VOLUME);
        Ok(names)
    }

    fn remove_record(&self) -> JobResult<()> {
        let removed = match fs::remove_file(self.home.join(RECORD)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_directory(&self.home)),
        };
        removed.or_cannot("remove", Path::new(RECORD))
    }
}

impl Stage {
    pub(super) fn tree(&self) -> PathBuf {
        self.directory.join("tree")
    }

    pub(super) fn earlier_tree(&self) -> PathBuf {
        self.directory.join("earlier")
    }

    pub(super) fn create_tree(&self) -> JobResult<PathBuf> {
        create_private_directory(&self.tree()).or_cannot("create", Path::new(STAGE_IN_HOME))?;
        Ok(self.tree())
    }

    pub(super) fn remove_earlier_tree(&self) -> JobResult<()> {
        self.remove_part(&self.earlier_tree())
    }

    pub(super) fn remove(&self) -> JobResult<()> {
        self.remove_part(&self.directory)
    }

    fn remove_part(&self, path: &Path) -> JobResult<()> {
        let removed = remove_all(path);

        // After a switch, the stage has the volume's old files.
        if removed.is_err() && !self.is_in_volume {
            let place = format!("{STAGE_IN_HOME}, next to the volume's {DATA},");
            require_unprotected(&self.directory, &place)?;
        }
        removed.or_cannot("remove", Path::new(STAGE_IN_HOME))
    }

    fn ensure(&self) -> JobResult<()> {
        // In a volume, a container can have put anything under this name.
        if !fs::symlink_metadata(&self.directory).is_ok_and(|found| found.is_dir()) {
            self.remove()?;
            let created = create_private_directory(&self.directory);
            created.or_cannot("create", Path::new(STAGE_IN_HOME))?;
        }

        // The trees would inherit a default ACL.
        attributes::clear(&self.directory);
        Ok(())
    }

    fn supports_exchange(&self) -> JobResult<bool> {
        let [left, right] = ["left", "right"].map(|name| self.directory.join(name));
        let probe = || {
            fs::create_dir_all(&left)?;
            fs::create_dir_all(&right)?;
            let is_supported = exchange(&left, &right).is_ok();

            fs::remove_dir(&left)?;
            fs::remove_dir(&right)?;
            io::Result::Ok(is_supported)
        };
        probe().or_cannot("write to", Path::new(STAGE_IN_HOME))
    }
}

/// Fails if a file below `root` is immutable or append-only. `place` describes `root` to the user.
fn require_unprotected(root: &Path, place: &str) -> JobResult<()> {
    let protections = StatxAttributes::IMMUTABLE | StatxAttributes::APPEND;

    walk(root, |path, _| {
        let flags = AtFlags::SYMLINK_NOFOLLOW;
        let found = statx(CWD, root.join(&path), flags, StatxFlags::empty());
        if !found.is_ok_and(|file| file.stx_attributes.intersects(protections)) {
            return Ok(());
        }

        Err(JobFailure::other(format!(
            "{} in {place} is immutable or append-only; run `chattr -i -a` on it on the node",
            shown(&path)
        )))
    })
}

/// Returns true if the data in `home` is an ordinary directory of the same mount.
fn holds_plain_data(home: &Path) -> bool {
    let data = home.join(DATA);
    let (Ok(outer), Ok(inner)) = (fs::metadata(home), fs::symlink_metadata(&data)) else {
        return false;
    };

    // Renaming `.` always fails, but with this error only between two mounts.
    let is_mount = || rustix::fs::rename(data.join("."), home.join(".")) == Err(Errno::XDEV);
    inner.is_dir() && inner.dev() == outer.dev() && !is_mount()
}

pub(super) fn exchange(left: &Path, right: &Path) -> io::Result<()> {
    Ok(renameat_with(CWD, left, CWD, right, RenameFlags::EXCHANGE)?)
}

pub(super) fn inode(path: &Path) -> Option<u64> {
    Some(fs::symlink_metadata(path).ok()?.ino())
}

pub(super) fn names_in(directory: &Path) -> io::Result<Vec<OsString>> {
    let children = fs::read_dir(directory)?;
    children.map(|child| Ok(child?.file_name())).collect()
}

pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Removes a file or a tree, if it exists.
fn remove_all(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    }
}
