//! A disk of its own for the volumes of a host.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::host::Host;

const DISK_BYTES: u64 = 20 << 30;

/// A file system on a loop device, which holds the volumes of a host.
#[derive(Debug)]
pub struct VolumeDisk(PathBuf);

impl VolumeDisk {
    /// Creates a file system, such as `ext4`, and restarts the host's engine on it.
    pub fn mount(host: &Host, file_system: &str) -> Result<Self> {
        let image = host.directory().join("volumes.img");
        File::create(&image)?.set_len(DISK_BYTES)?;
        run(Command::new(format!("mkfs.{file_system}"))
            .arg("-q")
            .arg(&image))?;

        let disk = Self(host.directory().join("docker/volumes"));

        // After a clean stop, the engine would mount its directory again, and hide this mount.
        host.kill_engine()?;
        run(Command::new("mount").arg("-oloop").arg(&image).arg(&disk.0))?;
        host.start_engine()?;

        let is_mounted = fs::metadata(&disk.0)?.dev() != fs::metadata(&image)?.dev();
        ensure!(is_mounted, "the volumes are not on their own disk");
        Ok(disk)
    }

    /// Blocks all writes until [`Self::thaw`].
    pub fn freeze(&self) -> Result<()> {
        run(Command::new("fsfreeze").arg("--freeze").arg(&self.0))
    }

    /// Resumes writes, if they are blocked.
    pub fn thaw(&self) {
        drop(run(Command::new("fsfreeze").arg("--unfreeze").arg(&self.0)));
    }
}

impl Drop for VolumeDisk {
    fn drop(&mut self) {
        self.thaw();
        drop(run(Command::new("umount").arg("--lazy").arg(&self.0)));
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command
        .output()
        .with_context(|| format!("run {command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(())
}
