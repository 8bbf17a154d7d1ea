//! Writes a write-ahead log as segments, for a server that replays and removes them.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use jaco_core::cluster::wal_archive::WalStream;
use jaco_core::ports::volume_worker::wire::WAL_END;

use crate::disk::DiskSpace;
use crate::failure::{IoContext, JobResult};

/// Maximum number of segments that wait for the server. The log of a day may exceed the disk.
const MAX_WAITING: usize = 8;
const MIN_FREE_BYTES: u64 = 256 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The name of the segment that is being written.
const PARTIAL: &str = "partial";

/// Writes the log that begins at the position `start` into the empty directory `root`.
pub(crate) fn feed(
    root: &Path,
    mut input: impl Read,
    stream: &WalStream,
    start: u64,
) -> JobResult<()> {
    let mut write = || {
        // The server runs as the user of its image. Only it and this worker mount the directory.
        fs::set_permissions(root, Permissions::from_mode(0o777))?;

        for position in (start..).step_by(stream.segment_bytes as usize) {
            while fs::read_dir(root)?.count() >= MAX_WAITING {
                std::thread::sleep(POLL_INTERVAL);
            }

            // The data grows during the replay, on the disk of the running database.
            if DiskSpace::of(root)?.available < MIN_FREE_BYTES {
                return Err(io::ErrorKind::StorageFull.into());
            }

            let mut segment = File::create(root.join(PARTIAL))?;
            if io::copy(&mut input.by_ref().take(stream.segment_bytes), &mut segment)? == 0 {
                break;
            }

            segment.set_permissions(Permissions::from_mode(0o644))?;
            fs::rename(root.join(PARTIAL), root.join(stream.segment_name(position)))?;
        }
        File::create(root.join(WAL_END)).map(drop)
    };

    write().or_cannot("write", Path::new("the write-ahead log"))
}
