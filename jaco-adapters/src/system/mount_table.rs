//! Finds the file system of a path in the kernel's table of mounts, without entering the path.

use std::path::{Path, PathBuf};
use std::{fs, io};

const MOUNTS: &str = "/proc/self/mountinfo";

/// A line of the mount table.
pub(crate) struct MountEntry<'a> {
    id: &'a str,
    parent: &'a str,
    /// The directory of the file system that is mounted.
    pub(crate) root: &'a str,
    pub(crate) target: PathBuf,
    pub(crate) source: &'a str,
}

/// Returns the table of this process.
pub(crate) fn read() -> io::Result<String> {
    Ok(String::from_utf8_lossy_owned(fs::read(MOUNTS)?))
}

/// Returns the mount that has `path`. A later mount of a parent directory hides earlier ones.
pub(crate) fn mount_of<'a>(table: &'a str, path: &Path) -> Option<MountEntry<'a>> {
    let mounts = table.lines().filter_map(parse);
    let mut mounts: Vec<_> = mounts.filter(|it| path.starts_with(&it.target)).collect();
    mounts.sort_by_key(|mount| mount.target.components().count());

    let is_top = |mount: &MountEntry<'_>| {
        mount.parent == mount.id || mounts.iter().all(|other| other.id != mount.parent)
    };
    let mut visible = mounts.remove(mounts.iter().position(is_top)?);

    // A lookup of the path enters the first mount that it meets, and never returns from it.
    while let Some(next) = mounts.iter().position(|mount| mount.parent == visible.id) {
        visible = mounts.remove(next);
    }
    Some(visible)
}

fn parse(line: &str) -> Option<MountEntry<'_>> {
    let (mount, file_system) = line.split_once(" - ")?;
    let mut fields = mount.split(' ');

    Some(MountEntry {
        id: fields.next()?,
        parent: fields.next()?,
        root: fields.nth(1)?,
        target: fields.next()?.replace("\\040", " ").into(),
        source: file_system.split(' ').nth(1)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "\
        30 20 8:16 / /my\\040docker/v/_data rw shared:2 - ext4 /dev/sdb rw\n\
        20 1 8:1 / / rw - ext4 /dev/sda1 rw\n";

    fn source(more: &str, path: &str) -> Option<String> {
        let table = format!("{TABLE}{more}");
        mount_of(&table, Path::new(path)).map(|mount| mount.source.to_owned())
    }

    #[test]
    fn only_the_visible_mount_counts() {
        let data = "/my docker/v/_data";
        assert_eq!(source("", data).unwrap(), "/dev/sdb");
        assert_eq!(source("", "/my docker/w/_data").unwrap(), "/dev/sda1");

        let stacked = "31 30 0:40 / /my\\040docker/v/_data rw - zfs pool/v rw\n";
        assert_eq!(source(stacked, data).unwrap(), "pool/v");

        let over_parent = "31 20 8:32 / /my\\040docker rw - ext4 /dev/sdc rw\n";
        assert_eq!(source(over_parent, data).unwrap(), "/dev/sdc");
    }
}
