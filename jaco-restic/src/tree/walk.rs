//! Lists the files of a volume, which may be changing.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::io::Errno;

use super::Stat;
use crate::failure::{IoContext, JobResult};
use crate::parallel;

/// The directory in which a snapshot is unpacked if it cannot be next to the volume. It is not part
/// of the volume's data.
pub(crate) const STAGE_IN_VOLUME: &str = ".jaco-prepared";

/// The number of names in a directory that justifies another thread.
const NAMES_PER_THREAD: usize = 128;

/// Calls `visit` with the relative path and the metadata of `root` and of everything below it, in
/// the order of the paths. A directory is listed after its visit.
pub(crate) fn walk(
    root: &Path,
    mut visit: impl FnMut(PathBuf, Stat) -> JobResult<()>,
) -> JobResult<()> {
    let metadata = fs::metadata(root).or_cannot("read", Path::new(""))?;
    let root_device = metadata.dev();

    let mut stack = vec![(PathBuf::new(), Stat::new(&metadata, root_device))];
    while let Some((path, stat)) = stack.pop() {
        let directory = stat.is_directory().then(|| path.clone());
        visit(path, stat)?;

        let Some(directory) = directory else {
            continue;
        };
        let children = list(root, &directory, root_device)?.into_iter().rev();
        let children = children.map(|(name, stat)| (directory.join(name), stat));
        stack.extend(children.filter(|(path, _)| path.as_os_str() != STAGE_IN_VOLUME));
    }
    Ok(())
}

/// Returns true if an error means that a path is gone, or has become another type of file.
pub(crate) fn has_vanished(error: &io::Error) -> bool {
    let causes = [Errno::NOENT, Errno::NOTDIR, Errno::LOOP, Errno::NXIO];
    Errno::from_io_error(error).is_some_and(|errno| causes.contains(&errno))
}

fn list(root: &Path, directory: &Path, root_device: u64) -> JobResult<Vec<(OsString, Stat)>> {
    let names: Vec<fs::DirEntry> =
        match fs::read_dir(root.join(directory)).and_then(Iterator::collect) {
            Err(error) if has_vanished(&error) => return Ok(Vec::new()),
            names => names.or_cannot("list", directory)?,
        };

    let parts = parallel::map(names.chunks(NAMES_PER_THREAD), |part| {
        let mut children = Vec::with_capacity(part.len());
        for child in part {
            let metadata = match child.metadata() {
                Err(error) if has_vanished(&error) => continue,
                metadata => metadata.or_cannot("list", directory)?,
            };
            children.push((child.file_name(), Stat::new(&metadata, root_device)));
        }
        Ok(children)
    })?;
    let mut children: Vec<_> = parts.into_iter().flatten().collect();

    // A name that is replaced during the listing can appear twice.
    children.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
    children.dedup_by(|(left, _), (right, _)| left == right);
    Ok(children)
}
