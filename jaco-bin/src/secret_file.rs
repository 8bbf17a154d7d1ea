//! Atomic writes of files that only their owner may read.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use crate::platform;

/// Writes a temporary file with mode 0600, syncs it and renames it to `path`.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let partial = path.with_extension(format!("{}.partial", std::process::id()));
    let mut file = platform::private_file()
        .create(true)
        .truncate(true)
        .open(&partial)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&partial, path)?;
    path.parent().map_or(Ok(()), platform::sync_directory)
}
