//! Finds the disk that is mounted at a volume's directory. The daemon may not enter Docker's
//! directory, but sees the mounts in it.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bollard::models::Volume;

const MOUNTS: &str = "/proc/self/mountinfo";
const DISKS_BY_UUID: &str = "/dev/disk/by-uuid";

/// A line of the mount table.
struct MountEntry<'a> {
    id: &'a str,
    parent: &'a str,
    /// The directory of the file system that is mounted.
    root: &'a str,
    target: PathBuf,
    source: &'a str,
}

/// Returns a lasting name for what is mounted at a volume's directory, unless Docker mounts it.
pub(super) fn own_disk(volume: &Volume) -> io::Result<Option<String>> {
    if volume.driver != "local" || !volume.options.is_empty() {
        return Ok(None);
    }

    let table = fs::read(MOUNTS)?;
    let table = String::from_utf8_lossy(&table);
    let mount = mounted_at(&table, Path::new(&volume.mountpoint));

    Ok(mount.map(|mount| {
        let file_system = file_system(mount.source, Path::new(DISKS_BY_UUID));
        format!("{file_system}:{}", mount.root)
    }))
}

/// Returns the mount at `path`, unless a later mount of a parent directory hides it.
fn mounted_at<'a>(table: &'a str, path: &Path) -> Option<MountEntry<'a>> {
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
    (visible.target == path).then_some(visible)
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

/// Returns the UUID of a device, whose name can change at a reboot, or else the mount's source.
/// Devices without a known UUID all get the empty name.
fn file_system(source: &str, by_uuid: &Path) -> String {
    if !source.starts_with("/dev/") {
        return source.to_owned();
    }

    let device = fs::canonicalize(source).ok();
    let mut links = fs::read_dir(by_uuid).into_iter().flatten().flatten();
    let link = links.find(|link| device.is_some() && fs::canonicalize(link.path()).ok() == device);

    link.map(|link| link.file_name().to_string_lossy().into_owned())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "\
        30 20 8:16 / /my\\040docker/v/_data rw shared:2 - ext4 /dev/sdb rw\n\
        20 1 8:1 / / rw - ext4 /dev/sda1 rw\n";

    fn source(more: &str, path: &str) -> Option<String> {
        let table = format!("{TABLE}{more}");
        mounted_at(&table, Path::new(path)).map(|mount| mount.source.to_owned())
    }

    #[test]
    fn only_the_visible_mount_counts() {
        let data = "/my docker/v/_data";
        assert_eq!(source("", data).unwrap(), "/dev/sdb");
        assert_eq!(source("", "/my docker/w/_data"), None);

        let stacked = "31 30 0:40 / /my\\040docker/v/_data rw - zfs pool/v rw\n";
        assert_eq!(source(stacked, data).unwrap(), "pool/v");

        let over_parent = "31 20 8:32 / /my\\040docker rw - ext4 /dev/sdc rw\n";
        assert_eq!(source(over_parent, data), None);
    }

    #[test]
    fn device_is_named_by_its_uuid() {
        let by_uuid = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/dev/null", by_uuid.path().join("5d1c")).unwrap();

        assert_eq!(file_system("/dev/null", by_uuid.path()), "5d1c");
        assert_eq!(file_system("/dev/zero", by_uuid.path()), "");
        assert_eq!(file_system("pool/v", by_uuid.path()), "pool/v");
    }
}
