//! Finds the disk that is mounted at a volume's directory. The daemon may not enter Docker's
//! directory, but sees the mounts in it.

use std::path::Path;
use std::{fs, io};

use bollard::models::Volume;

use crate::system::mount_table::{self, mount_of};

const DISKS_BY_UUID: &str = "/dev/disk/by-uuid";

/// Returns a lasting name for what is mounted at a volume's directory, unless Docker mounts it.
pub(super) fn own_disk(volume: &Volume) -> io::Result<Option<String>> {
    if volume.driver != "local" || !volume.options.is_empty() {
        return Ok(None);
    }

    let table = mount_table::read()?;
    let path = Path::new(&volume.mountpoint);
    let mount = mount_of(&table, path).filter(|mount| mount.target == path);

    Ok(mount.map(|mount| {
        let file_system = file_system(mount.source, Path::new(DISKS_BY_UUID));
        format!("{file_system}:{}", mount.root)
    }))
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

    #[test]
    fn device_is_named_by_its_uuid() {
        let by_uuid = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/dev/null", by_uuid.path().join("5d1c")).unwrap();

        assert_eq!(file_system("/dev/null", by_uuid.path()), "5d1c");
        assert_eq!(file_system("/dev/zero", by_uuid.path()), "");
        assert_eq!(file_system("pool/v", by_uuid.path()), "pool/v");
    }
}
