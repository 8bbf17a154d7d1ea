//! Changes single entries of a volume. Skips those that are gone, or behind a symbolic link.

use std::fs;
use std::os::unix::fs::lchown;
use std::path::{Path, PathBuf};

use jaco_core::manifest::bind_facts::FileOwners;

use crate::failure::{IoContext, JobResult};
use crate::tree::RootIds;

/// Removes files that the project no longer has.
pub(crate) fn remove_files(root: &Path, paths: &[String]) -> JobResult<()> {
    for path in paths.iter().map(Path::new) {
        if let Some(place) = find(root, path) {
            fs::remove_file(place).or_cannot("remove", path)?;
        }
    }
    Ok(())
}

/// Sets owners without touching the contents, which a container may be writing.
pub(crate) fn set_owners(root: &Path, owners: &FileOwners, root_ids: RootIds) -> JobResult<()> {
    for (path, owner) in owners {
        let path = Path::new(path);
        let (uid, gid) = root_ids.on_host(*owner);

        if let Some(place) = find(root, path) {
            lchown(place, Some(uid), Some(gid)).or_cannot("set the owner of", path)?;
        }
    }
    Ok(())
}

fn find(root: &Path, path: &Path) -> Option<PathBuf> {
    let place = root.join(path);
    let folder = root.join(path.parent().unwrap_or(path));
    let real = folder.canonicalize().ok()?;

    (real == folder && real.starts_with(root) && place.symlink_metadata().is_ok()).then_some(place)
}
