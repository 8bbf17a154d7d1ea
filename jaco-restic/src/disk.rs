//! The free space of a file system.

use std::io;
use std::path::Path;

use jaco_core::ports::container_runtime::Disk;

/// The space that a worker leaves to the services: a twentieth of the disk, at most 1 GiB.
const RESERVE_DIVISOR: u64 = 20;
const MAX_RESERVE: u64 = 1 << 30;

/// Sizes are in bytes.
#[derive(Default)]
pub(crate) struct DiskSpace {
    pub(crate) available: u64,
    /// The part of the available space that a worker must not use.
    pub(crate) reserve: u64,
    /// `None` if the file system has no fixed number of inodes.
    pub(crate) free_inodes: Option<u64>,
}

impl DiskSpace {
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        let stats = rustix::fs::statvfs(path)?;

        Ok(Self {
            available: stats.f_bavail * stats.f_frsize,
            reserve: (stats.f_blocks * stats.f_frsize / RESERVE_DIVISOR).min(MAX_RESERVE),
            free_inodes: (stats.f_files > 0).then_some(stats.f_favail),
        })
    }

    /// Returns the bytes that a worker may use.
    pub(crate) fn spare(&self) -> u64 {
        self.available.saturating_sub(self.reserve)
    }
}

/// Returns the usage of the file system that has `path`.
pub(crate) fn usage(path: &Path) -> io::Result<Disk> {
    let stats = rustix::fs::statvfs(path)?;
    let used = (stats.f_blocks - stats.f_bfree) * stats.f_frsize;

    Ok(Disk {
        used,
        size: used + stats.f_bavail * stats.f_frsize,
    })
}
