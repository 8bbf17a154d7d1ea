//! Limits the size of a revision, of which every member keeps at least ten in memory.

use crate::error::Error;
use crate::manifest::Bundle;
use crate::manifest::spec::{Content, DeploymentSpec};

/// Maximum size of a revision's files and spec as JSON, in bytes. Blobs do not count.
pub const MAX_REVISION_BYTES: usize = 32 << 20;

/// Checks the size of the revision that an apply would create.
///
/// # Errors
///
/// `validation_failed`, with the bind that has the most files.
pub(super) fn check_size(bundle: &Bundle, spec: &DeploymentSpec) -> Result<(), Error> {
    // A plan still has the bytes of its blobs, in hex.
    let blobs = bundle.contents.values().chain(spec.contents.values());
    let inline: usize = blobs
        .filter_map(Content::bytes)
        .map(|bytes| 2 * bytes.len())
        .sum();

    let bytes = serde_json::to_vec(&(bundle, spec))
        .map_err(Error::internal)?
        .len()
        - inline;
    if bytes <= MAX_REVISION_BYTES {
        return Ok(());
    }

    let mut message = format!(
        "the revision has {bytes} bytes, but at most {MAX_REVISION_BYTES} are allowed; split \
         the deployment"
    );
    if let Some((path, files)) = bundle.files.iter().max_by_key(|(_, files)| files.len())
        && files.len() > 1
    {
        message += &format!(", or put the {} files of {path} into an image", files.len());
    }
    Err(Error::invalid("size", message))
}
