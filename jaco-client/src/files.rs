//! Reads and writes the files of a client, with errors that name the path.

use std::io::{self, Read, Write};
use std::path::Path;
use std::{fs, process};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::bounds::MAX_MANIFEST;
use jaco_core::manifest::decode_text;

use crate::platform;

/// Returns the error for a file operation. `what` is the verb, such as "read".
pub fn file_error(what: &str, path: &Path, error: &io::Error) -> Error {
    let message = format!("{what} {}: {error}", path.display());
    Error::new(ErrorCode::ValidationFailed, message).with("file", path.display())
}

/// Reads a cluster's CA certificate.
pub fn read_ca(path: &Path) -> Result<String, Error> {
    let read = || {
        let mut bytes = Vec::new();
        fs::File::open(path)?
            .take(MAX_MANIFEST as u64 + 1)
            .read_to_end(&mut bytes)?;
        decode_text(&bytes).map_err(io::Error::other)
    };

    read().map_err(|error| file_error("read CA certificate", path, &error))
}

/// Replaces a file atomically. Only the user can read it, or enter its directory if that is new.
pub fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    platform::create_private_directory(directory)?;

    let partial = path.with_extension(format!("{}.partial", process::id()));
    let mut options = platform::private_file();
    let mut file = options.create(true).truncate(true).open(&partial)?;
    file.write_all(bytes)?;
    file.sync_all()?;

    fs::rename(&partial, path)?;
    platform::sync_directory(directory)
}
