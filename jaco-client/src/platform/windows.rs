//! Files, sockets and terminals on Windows. `unix.rs` documents the items.
//!
//! New files inherit the access rights of their folder; a user's profile is private by default.

use std::fs::{self, File, FileType, Metadata, OpenOptions};
use std::io;
use std::path::Path;
use std::time::Duration;

use futures::Stream;

/// Interval between polls of the terminal size. Windows has no resize signal.
const RESIZE_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A connection to a named pipe.
pub type LocalSocket = File;

/// Opens a named pipe.
pub fn connect(socket: &Path) -> io::Result<LocalSocket> {
    File::open(socket)
}

/// Returns options for writing a file.
pub fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.write(true);
    options
}

pub(crate) fn create_private_directory(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)
}

/// Does nothing, because NTFS journals renames.
pub fn sync_directory(_: &Path) -> io::Result<()> {
    Ok(())
}

/// Opens a file for reading.
pub fn open_without_waiting(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Returns an executable mode for every file, as `docker build` does on Windows, since any file may
/// be a script.
pub fn mode(_: &Metadata) -> u32 {
    0o755
}

/// Returns the user and group ID of root, since Windows has no such IDs.
pub fn owner(_: &Metadata) -> (u32, u32) {
    (0, 0)
}

/// Returns true for a Unix socket.
pub fn is_socket(_: FileType) -> bool {
    false
}

/// Returns a stream that yields whenever the terminal size should be read again.
pub fn resizes() -> io::Result<impl Stream<Item = ()> + Unpin> {
    let mut ticks = tokio::time::interval(RESIZE_POLL_INTERVAL);
    Ok(futures::stream::poll_fn(move |cx| {
        ticks.poll_tick(cx).map(|_| Some(()))
    }))
}
