//! File systems that only the test's thread, and those that it starts, can see.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use tempfile::TempDir;

/// A file system that is unmounted when this is dropped.
pub(crate) struct Disk(TempDir);

impl Disk {
    /// Mounts a tmpfs with options such as `size=8m`.
    pub(crate) fn in_memory(options: &str) -> Self {
        let disk = Self::mount_point();
        let tmpfs = Some("tmpfs");
        mount(tmpfs, disk.path(), tmpfs, MsFlags::empty(), Some(options)).unwrap();
        disk
    }

    /// Mounts a new file system of a type such as `xfs` from a loop device.
    pub(crate) fn formatted(kind: &str) -> Self {
        let disk = Self::mount_point();
        let image = disk.path().join("image");
        File::create(&image).unwrap().set_len(400 << 20).unwrap();

        run(Command::new(format!("mkfs.{kind}")).arg("-q").arg(&image));
        run(Command::new("mount")
            .arg("-oloop")
            .arg(&image)
            .arg(disk.path()));
        disk
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    fn mount_point() -> Self {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
        mount(None::<&str>, "/", None::<&str>, private, None::<&str>).unwrap();
        Self(TempDir::new().unwrap())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(self.path(), MntFlags::MNT_DETACH);
    }
}

pub(crate) fn bind(source: &Path, target: &Path) {
    mount(
        Some(source),
        target,
        None::<&str>,
        MsFlags::MS_BIND,
        None::<&str>,
    )
    .unwrap();
}

pub(crate) fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}
