//! Marks a volume's generation next to its data (ADR 0052).
//!
//! A mark is an empty file with the generation as its name, and the highest counts. Two workers can
//! therefore write at once, and no crash leaves half a mark.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use jaco_core::ports::volume_worker::wire::{HOME, MARKS};
use jaco_core::time::Timestamp;

use crate::failure::{IoContext, JobResult};

pub(crate) struct MarkFolder(pub(crate) PathBuf);

impl MarkFolder {
    /// Finds the folder among the mounts of a volume.
    pub(crate) fn find(mounts: &Path) -> Self {
        let home = mounts.join(HOME);

        Self(if home.is_dir() { &home } else { mounts }.join(MARKS))
    }

    /// Adds the mark `to`, if any, and returns the highest.
    pub(crate) fn advance(&self, to: Option<Timestamp>) -> JobResult<Option<Timestamp>> {
        if let Some(generation) = to {
            self.add(generation)
                .or_cannot("write to", Path::new(MARKS))?;
        }

        let marks = self.list().or_cannot("list", Path::new(MARKS))?;
        Ok(marks.into_iter().max())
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

    fn add(&self, generation: Timestamp) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        File::create(self.path(generation))?;
        File::open(&self.0)?.sync_all()?;

        for older in self.list()?.into_iter().filter(|mark| *mark < generation) {
            // Another worker may have removed it.
            drop(fs::remove_file(self.path(older)));
        }
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<Timestamp>> {
        let mut marks = Vec::new();

        if self.0.try_exists()? {
            for file in fs::read_dir(&self.0)? {
                marks.extend(file?.file_name().to_string_lossy().parse().map(Timestamp));
            }
        }
        Ok(marks)
    }

    fn path(&self, generation: Timestamp) -> PathBuf {
        self.0.join(generation.0.to_string())
    }
}
