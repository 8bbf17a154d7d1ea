//! Files, sockets and terminals on Linux and macOS. `windows.rs` has the same items.

use std::fs::{DirBuilder, File, FileType, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use futures::Stream;
use tokio::signal::unix::{SignalKind, signal};

/// A connection to the local daemon.
pub type LocalSocket = std::os::unix::net::UnixStream;

/// Connects to the socket of the local daemon.
pub fn connect(socket: &Path) -> io::Result<LocalSocket> {
    LocalSocket::connect(socket)
}

/// Returns options for writing a file that only its owner can read.
pub fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.write(true).mode(0o600);
    options
}

pub(crate) fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Syncs a directory, so that renames in it are durable.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Opens a file for reading. If it is a named pipe, does not wait for a writer.
pub fn open_without_waiting(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(path)
}

/// Returns the permission bits that a copy of the file gets in a container.
pub fn mode(file: &Metadata) -> u32 {
    file.permissions().mode() & 0o7777
}

/// Returns the user and group ID of a file.
pub fn owner(file: &Metadata) -> (u32, u32) {
    (file.uid(), file.gid())
}

/// Returns true for a Unix socket.
pub fn is_socket(kind: FileType) -> bool {
    kind.is_socket()
}

/// Returns a stream that yields whenever the terminal size may have changed.
pub fn resizes() -> io::Result<impl Stream<Item = ()> + Unpin> {
    let mut signal = signal(SignalKind::window_change())?;
    Ok(futures::stream::poll_fn(move |cx| signal.poll_recv(cx)))
}
