//! Copies a folder into an empty volume through one stream, also while the folder is in use.
//!
//! The stream has the contents of files first, under numbers instead of names. A later pass sends
//! only the blocks that have changed. Once the folder is still, the list of its entries follows,
//! and the receiver builds the tree from it. A file that is renamed in between is thus not sent
//! again.
//!
//! The receiver reads back each block that it writes. The invariant is that **an import succeeds
//! only if those blocks add up to the hash that the sender has for each file**.

mod frame;
mod receive;
mod send;

use std::fs;
use std::path::Path;

use crate::failure::{IoContext, JobResult};
pub(crate) use receive::receive;
pub use send::{send_folder, write_stream};

/// Removes files that the project no longer has. Skips those behind a symbolic link.
pub(crate) fn remove_files(root: &Path, paths: &[String]) -> JobResult<()> {
    for path in paths.iter().map(Path::new) {
        let place = root.join(path);
        let folder = place.parent().unwrap_or(root);
        let is_inside = folder
            .canonicalize()
            .is_ok_and(|real| real == folder && real.starts_with(root));
        if is_inside && place.symlink_metadata().is_ok() {
            fs::remove_file(place).or_cannot("remove", path)?;
        }
    }
    Ok(())
}
