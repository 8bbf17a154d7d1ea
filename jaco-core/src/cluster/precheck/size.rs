//! Rejects a deploy that cannot fit into the log, before its files are uploaded.

use crate::cluster::Command;
use crate::cluster::consensus::{ConsensusError, MAX_ENTRY};
use crate::error::Error;
use crate::manifest::spec::Content;

/// Bytes for the author, the time and the write ID that an entry adds to its command.
const ENVELOPE_BYTES: usize = 1_024;

/// Checks that an apply fits into one log entry.
///
/// # Errors
///
/// `validation_failed`, with the bind that has the most files.
pub fn check_entry_size(command: &Command) -> Result<(), Error> {
    let Command::Apply { bundle, spec, .. } = command else {
        return Ok(());
    };

    // The bytes of blobs, in hex, are removed before the command is logged.
    let blobs = bundle.contents.values().chain(spec.contents.values());
    let inline: usize = blobs
        .filter_map(Content::bytes)
        .map(|bytes| 2 * bytes.len())
        .sum();
    let json = serde_json::to_vec(command).map_err(Error::internal)?;

    let bytes = json.len() - inline + ENVELOPE_BYTES;
    if bytes <= MAX_ENTRY {
        return Ok(());
    }

    let mut error = Error::from(ConsensusError::TooLarge { bytes });
    if let Some((path, files)) = bundle.files.iter().max_by_key(|(_, files)| files.len())
        && files.len() > 1
    {
        error.message += &format!(", or put the {} files of {path} into an image", files.len());
    }
    Err(error)
}
