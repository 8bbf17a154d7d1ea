//! The installed binaries: unpacks new ones from a release, swaps them in and restores the old
//! ones.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use jaco_core::cluster::node::FailedUpgrade;
use tar::Archive;

use crate::failed_upgrade;

/// The binaries in replacement order. `jaco` is last because it determines the installed version.
const PROGRAMS: [&str; 2] = ["jacod", "jaco"];
/// File name suffixes of the staged binaries and the previous binaries.
const STAGED: &str = ".upgrading";
const PREVIOUS: &str = ".prev";
/// Size limit for one binary, several times the actual size.
const MAX_PROGRAM_BYTES: u64 = 256 << 20;
const MAX_RELEASE_BYTES: u64 = 1 << 30;

/// The directory that contains both binaries, locked against concurrent upgrades.
pub(crate) struct Installation {
    directory: PathBuf,
    _lock: File,
}

impl Installation {
    /// Locks the directory of the running binary. Fails if the binaries cannot be replaced.
    pub(crate) fn of_this_host(expected_directory: Option<&Path>) -> io::Result<Self> {
        let running = || std::env::current_exe();
        let programs = Self::of(running()?.parent().unwrap_or(Path::new("/")))?;

        let is_other = |path| !fs::canonicalize(path).is_ok_and(|real| real == programs.directory);
        if expected_directory.is_some_and(is_other) {
            let actual = programs.directory.display();
            return Err(io::Error::other(format!(
                "they are installed in {actual}, not in --prefix"
            )));
        }

        // If another upgrade finished after this process started, this binary and its version are
        // stale.
        if running()? != programs.path("jaco", "") {
            return Err(io::Error::other("this is not the installed `jaco` binary"));
        }
        Ok(programs)
    }

    fn of(directory: &Path) -> io::Result<Self> {
        let lock = File::open(directory)?;
        lock.try_lock()?;
        let programs = Self {
            directory: directory.to_owned(),
            _lock: lock,
        };
        fs::metadata(programs.path("jacod", ""))?;

        let exists = |program, suffix| programs.path(program, suffix).symlink_metadata().is_ok();
        let was_interrupted = exists("jaco", STAGED) && !exists("jacod", STAGED);
        if was_interrupted && exists("jacod", PREVIOUS) && exists("jaco", PREVIOUS) {
            // An earlier upgrade was interrupted between the two renames, for example by a power
            // loss.
            programs.restore_previous()?;
        }
        programs.remove_staged()?;

        // Check for write access now, instead of failing after the download.
        programs.write("jacod", &[])?;
        programs.remove_staged()?;
        Ok(programs)
    }

    /// Returns the path of the installed daemon.
    pub(crate) fn daemon(&self) -> PathBuf {
        self.path("jacod", "")
    }

    /// Writes the new binaries next to the installed ones. Returns the path of the new daemon.
    pub(crate) fn stage(&self, programs: &Unpacked) -> io::Result<PathBuf> {
        for (program, bytes) in PROGRAMS.iter().zip(programs) {
            self.write(program, bytes)?;
        }
        Ok(self.path("jacod", STAGED))
    }

    /// Installs the staged binaries, or rolls back on failure. Each path refers to a complete
    /// binary at all times.
    pub(crate) fn swap(&self) -> io::Result<()> {
        for program in PROGRAMS {
            let kept = self.path(program, PREVIOUS);
            remove(&kept)?;
            fs::hard_link(self.path(program, ""), kept)?;
        }
        self.rename(STAGED).inspect_err(|_| {
            let _ = self.restore_previous();
        })
    }

    /// Restores the previous binaries.
    pub(crate) fn restore_previous(&self) -> io::Result<()> {
        self.rename(PREVIOUS)
    }

    /// Records the result of the upgrade for the daemon to report.
    pub(crate) fn note(&self, failed: Option<&FailedUpgrade>) -> io::Result<()> {
        failed_upgrade::keep(&self.directory, failed)
    }

    fn rename(&self, suffix: &str) -> io::Result<()> {
        for program in PROGRAMS {
            let from = self.path(program, suffix);
            fs::rename(&from, self.path(program, ""))?;
            // `rename` does nothing if both names are hard links to the same file.
            remove(&from)?;
        }
        File::open(&self.directory)?.sync_all()
    }

    /// Writes a staged binary to a new file, never through a symlink or into a running executable.
    fn write(&self, program: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.path(program, STAGED);
        remove(&path)?;
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o700)
            .open(&path)?;
        file.write_all(bytes)?;
        file.set_permissions(Permissions::from_mode(0o755))?;
        file.sync_all()
    }

    /// Removes the staged binaries. Uses the reverse order of `rename`, so that the remaining files
    /// show which of the two operations was interrupted.
    fn remove_staged(&self) -> io::Result<()> {
        let staged = PROGRAMS
            .iter()
            .rev()
            .map(|program| self.path(program, STAGED));
        staged.into_iter().try_for_each(|path| remove(&path))
    }

    fn path(&self, program: &str, suffix: &str) -> PathBuf {
        self.directory.join(format!("{program}{suffix}"))
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        let _ = self.remove_staged();
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The contents of `jacod` and `jaco`, in that order.
pub(crate) type Unpacked = [Vec<u8>; 2];

/// Reads both binaries from a release tarball into memory. All other entries are ignored, whatever
/// their paths.
pub(crate) fn unpack(tarball: &[u8], release: &str) -> io::Result<Unpacked> {
    let mut found = PROGRAMS.map(|_| None);
    let unpacked = GzDecoder::new(tarball).take(MAX_RELEASE_BYTES);
    for entry in Archive::new(unpacked).entries()? {
        let mut entry = entry?;
        let path = entry.path_bytes().into_owned();
        let is_path_of = |program: &str| path == format!("{release}/usr/bin/{program}").as_bytes();
        let Some(index) = PROGRAMS.iter().position(|program| is_path_of(program)) else {
            continue;
        };

        let is_plain = entry.header().entry_type().is_file() && entry.size() < MAX_PROGRAM_BYTES;
        if !is_plain || found[index].is_some() {
            return Err(io::Error::other(format!(
                "{} is not a regular file",
                PROGRAMS[index]
            )));
        }

        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes)?;
        found[index] = Some(bytes);
    }

    match found {
        [Some(jacod), Some(jaco)] => Ok([jacod, jaco]),
        _ => Err(io::Error::other("the archive must contain jaco and jacod")),
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use tar::{Builder, EntryType, Header};

    use super::*;

    const RELEASE: &str = "jaco-v2.0.0-linux-amd64";

    fn pack(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
        let mut archive = Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (name, kind, text) in entries {
            let mut header = Header::new_gnu();
            header.set_entry_type(*kind);
            let path = format!("{RELEASE}/{name}");
            if kind.is_symlink() {
                header.set_size(0);
                archive.append_link(&mut header, path, text).unwrap();
            } else {
                header.set_size(text.len() as u64);
                archive
                    .append_data(&mut header, path, text.as_bytes())
                    .unwrap();
            }
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn binaries_are_unpacked_swapped_and_restored() {
        let host = tempfile::tempdir().unwrap();
        let path = |name: &str| host.path().join(name);
        let read = |name: &str| fs::read_to_string(path(name)).unwrap_or_default();
        fs::write(path("jaco"), "jaco 1").unwrap();
        fs::write(path("precious"), "mine").unwrap();
        assert!(
            Installation::of(host.path()).is_err(),
            "jacod is not installed"
        );
        fs::write(path("jacod"), "jacod 1").unwrap();
        // A symlink planted to redirect the write.
        std::os::unix::fs::symlink(path("precious"), path("jaco.upgrading")).unwrap();

        let file = EntryType::Regular;
        let jacod = ("usr/bin/jacod", file, "jacod 2");
        let odd = [
            vec![jacod],
            vec![jacod, ("usr/bin/jaco", EntryType::Symlink, "/etc/shadow")],
            vec![jacod, jacod, ("usr/bin/jaco", file, "jaco 2")],
            vec![jacod, ("usr/bin/x/jaco", file, "jaco 2")],
        ];
        for entries in odd {
            assert!(unpack(&pack(&entries), RELEASE).is_err(), "{entries:?}");
        }

        let whole = [
            ("etc/passwd", file, "x"),
            jacod,
            ("usr/bin/jaco", file, "jaco 2"),
        ];
        let whole = unpack(&pack(&whole), RELEASE).unwrap();

        let programs = Installation::of(host.path()).unwrap();
        assert!(
            Installation::of(host.path()).is_err(),
            "concurrent upgrades must fail"
        );

        let daemon = programs.stage(&whole).unwrap();
        assert_eq!(fs::read_to_string(daemon).unwrap(), "jacod 2");
        assert_eq!(read("jacod"), "jacod 1");

        programs.swap().unwrap();
        assert_eq!([read("jacod"), read("jaco")], ["jacod 2", "jaco 2"]);
        assert_eq!(
            [read("jacod.prev"), read("jaco.prev")],
            ["jacod 1", "jaco 1"]
        );

        programs.restore_previous().unwrap();
        assert_eq!([read("jacod"), read("jaco")], ["jacod 1", "jaco 1"]);
        drop(programs);
        let names = || fs::read_dir(host.path()).unwrap().count();
        assert_eq!((read("precious").as_str(), names()), ("mine", 3));

        // Simulate a power loss after the first of the two renames.
        fs::write(path("jacod"), "jacod 2").unwrap();
        fs::write(path("jacod.prev"), "jacod 1").unwrap();
        fs::hard_link(path("jaco"), path("jaco.prev")).unwrap();
        fs::write(path("jaco.upgrading"), "jaco 2").unwrap();
        drop(Installation::of(host.path()).unwrap());
        assert_eq!([read("jacod"), read("jaco")], ["jacod 1", "jaco 1"]);
        assert_eq!(names(), 3, "stale files remain");
    }
}
