//! Marks a volume's generation next to its data (ADR 0052).
//!
//! A mark is an empty file with the generation as its name, and the highest counts. Two workers can
//! therefore write at once, and no crash leaves half a mark.
//!
//! A disk that is mounted at the data can be reset to a snapshot without its mark. The name then
//! also has the newest ctime on that disk. Every change, even a removal, leaves a later one.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use jaco_core::ports::volume_worker::wire::{HOME, MARKS};
use jaco_core::time::Timestamp;

use crate::failure::{IoContext, JobResult};
use crate::tree::{FileTime, walk};

pub(crate) struct MarkFolder(pub(crate) PathBuf);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Mark {
    generation: Timestamp,
    newest_change: Option<FileTime>,
}

impl MarkFolder {
    /// Finds the folder among the mounts of a volume.
    pub(crate) fn find(mounts: &Path) -> Self {
        let home = mounts.join(HOME);
        Self(if home.is_dir() { &home } else { mounts }.join(MARKS))
    }

    /// Adds the mark `to`, if any, and returns the highest. Returns zero if `data` is older.
    pub(crate) fn advance(
        &self,
        to: Option<Timestamp>,
        data: &Path,
    ) -> JobResult<Option<Timestamp>> {
        if let Some(generation) = to {
            self.add(generation, data)?;
        }

        let marks = self.list().or_cannot("list", Path::new(MARKS))?;
        let Some(mark) = marks.into_iter().max() else {
            return Ok(None);
        };

        // A walk can miss a file that is removed under it. The next one finds that removal.
        let is_older = || JobResult::Ok(newest_change(data)? < mark.newest_change);
        let is_reset = to.is_none() && mark.newest_change.is_some() && is_older()? && is_older()?;
        Ok(Some(if is_reset {
            Timestamp::default()
        } else {
            mark.generation
        }))
    }

    pub(crate) fn clear(&self) -> JobResult<()> {
        let clear = || {
            for mark in self.list()? {
                fs::remove_file(self.path(mark))?;
                File::open(&self.0)?.sync_all()?;
            }
            io::Result::Ok(())
        };

        clear().or_cannot("empty", Path::new(MARKS))
    }

    fn add(&self, generation: Timestamp, data: &Path) -> JobResult<()> {
        let has_own_disk = || {
            fs::create_dir_all(&self.0)?;
            io::Result::Ok(fs::metadata(data)?.dev() != fs::metadata(&self.0)?.dev())
        };
        let has_own_disk = has_own_disk().or_cannot("write to", Path::new(MARKS))?;
        let mark = Mark {
            generation,
            newest_change: if has_own_disk {
                newest_change(data)?
            } else {
                None
            },
        };

        let write = || {
            // A power loss must not undo the change that the mark refers to.
            if has_own_disk {
                rustix::fs::syncfs(File::open(data)?)?;
            }
            File::create(self.path(mark))?;
            File::open(&self.0)?.sync_all()?;

            for older in self.list()?.into_iter().filter(|other| *other < mark) {
                // Another worker may have removed it.
                drop(fs::remove_file(self.path(older)));
            }
            io::Result::Ok(())
        };
        write().or_cannot("write to", Path::new(MARKS))
    }

    fn list(&self) -> io::Result<Vec<Mark>> {
        let mut marks = Vec::new();
        if self.0.try_exists()? {
            for file in fs::read_dir(&self.0)? {
                marks.extend(parse(&file?.file_name().to_string_lossy()));
            }
        }
        Ok(marks)
    }

    fn path(&self, mark: Mark) -> PathBuf {
        let change = mark
            .newest_change
            .map(|time| format!("@{}", time.to_rfc3339()));
        self.0.join(format!(
            "{}{}",
            mark.generation.0,
            change.unwrap_or_default()
        ))
    }
}

fn parse(name: &str) -> Option<Mark> {
    let (generation, change) = name.split_once('@').unwrap_or((name, ""));

    Some(Mark {
        generation: Timestamp(generation.parse().ok()?),
        newest_change: FileTime::from_rfc3339(change),
    })
}

fn newest_change(root: &Path) -> JobResult<Option<FileTime>> {
    let mut newest = None;

    walk(root, |_, stat| {
        newest = newest.max(stat.changed);
        Ok(())
    })?;
    Ok(newest)
}
