//! The temporary files that hold a volume's changes from the pause until their upload.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use jaco_core::ports::volume_worker::JobFailure;
use rustix::fs::{Mode, OFlags, ioctl_ficlone};
use rustix::io::Errno;

use crate::disk::DiskSpace;
use crate::failure::JobResult;

/// Files without names in a directory on the volume's disk. No crash leaves one behind.
pub(super) struct Scratch {
    directory: PathBuf,
    /// Created on first use. `None` if that failed.
    spool: OnceLock<Option<Spool>>,
}

/// A file to which saved blocks are appended.
struct Spool {
    file: File,
    length: AtomicU64,
    max_length: u64,
}

impl Scratch {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            spool: OnceLock::new(),
        }
    }

    /// Returns true if the files below `root` can be cloned to here, and the disk has room for the
    /// blocks that the service writes while the clones exist.
    pub(super) fn can_clone_from(&self, root: &Path) -> bool {
        let probe = || {
            let source = self.create()?;
            let target = self.create()?;
            ioctl_ficlone(&target, &source)?;

            // A directory cannot be cloned, but the kernel rejects an unsuitable mount first.
            io::Result::Ok(ioctl_ficlone(&target, File::open(root)?) == Err(Errno::ISDIR))
        };
        probe().unwrap_or(false) && self.space().spare() > 0
    }

    /// Returns a clone of a file, or `None` if that failed.
    pub(super) fn clone_file(&self, source: &File) -> Option<File> {
        let clone = self.create().ok()?;
        ioctl_ficlone(&clone, source).ok()?;
        Some(clone)
    }

    /// Fails if the disk is nearly full. Dropping the clones then frees their old blocks.
    pub(super) fn require_room(&self) -> JobResult<()> {
        let space = self.space();
        if space.available >= space.reserve / 2 {
            return Ok(());
        }
        Err(JobFailure::other("the disk of the volumes is nearly full"))
    }

    /// Appends bytes to the spool. Returns their offset, or `None` if they do not fit.
    pub(super) fn save(&self, bytes: &[u8]) -> Option<u64> {
        let spool = self.spool.get_or_init(|| {
            Some(Spool {
                file: self.create().ok()?,
                length: AtomicU64::new(0),
                // The other half is for the services, and for other copies at the same time.
                max_length: self.space().spare() / 2,
            })
        });
        let spool = spool.as_ref()?;

        let offset = spool
            .length
            .fetch_add(bytes.len() as u64, Ordering::Relaxed);
        let fits = offset + bytes.len() as u64 <= spool.max_length;
        (fits && spool.file.write_all_at(bytes, offset).is_ok()).then_some(offset)
    }

    /// Reads bytes that [`Self::save`] has stored.
    pub(super) fn load(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let spool = self.spool.get().and_then(Option::as_ref);
        let spool = spool.ok_or(io::ErrorKind::NotFound)?;
        spool.file.read_exact_at(buffer, offset)
    }

    pub(super) fn clear(&mut self) {
        self.spool.take();
    }

    fn space(&self) -> DiskSpace {
        DiskSpace::of(&self.directory).unwrap_or_default()
    }

    fn create(&self) -> io::Result<File> {
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        Ok(rustix::fs::open(&self.directory, flags, Mode::RUSR)?.into())
    }
}
