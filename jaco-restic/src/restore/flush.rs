//! Writes restored files to disk.

use std::fs::File;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use crate::failure::{IoContext, JobResult};

const FLUSH_INTERVAL: Duration = Duration::from_millis(200);

/// Writes all changes to the file system of `path` to disk.
pub(super) fn flush(path: &Path) -> JobResult<()> {
    let flushed = File::open(path).and_then(|file| Ok(rustix::fs::syncfs(file)?));
    flushed.or_cannot("flush the disk of", Path::new(""))
}

/// Runs `write`, and returns once its changes are on disk. The disk works from the start, whereas
/// the kernel alone would wait until gigabytes have piled up.
pub(crate) fn flushing(path: &Path, write: impl FnOnce() -> JobResult<()>) -> JobResult<()> {
    let (writing, ended) = mpsc::channel::<()>();

    std::thread::scope(|scope| {
        let flusher = scope.spawn(move || {
            while ended.recv_timeout(FLUSH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                flush(path)?;
            }
            Ok(())
        });

        let written = write();
        drop(writing);
        written.and(flusher.join().expect("a panic ends the process"))
    })?;
    flush(path)
}
