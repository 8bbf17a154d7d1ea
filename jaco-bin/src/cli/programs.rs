//! The programs of this host: taken from a release, put in place, and put back.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use jaco_core::cluster::node::FailedUpgrade;
use tar::Archive;

use crate::failed_upgrade;

/// The command line is replaced last: it tells which version is installed.
const PROGRAMS: [&str; 2] = ["jacod", "jaco"];
/// Endings of the new programs until they are in use, and of those in use before.
const STAGED: &str = ".upgrading";
const KEPT: &str = ".prev";
/// Several times as much as they have.
const MAX_PROGRAM_BYTES: u64 = 256 << 20;
const MAX_RELEASE_BYTES: u64 = 1 << 30;

/// The directory of both programs. Nobody else upgrades them as long as this lives.
pub(super) struct Programs {
    directory: PathBuf,
    _lock: File,
}

impl Programs {
    /// The running one and the daemon beside it. Fails if they cannot be replaced.
    pub(super) fn of_this_host(expected_directory: Option<&Path>) -> io::Result<Self> {
        let running = || std::env::current_exe();
        let programs = Self::of(running()?.parent().unwrap_or(Path::new("/")))?;
        let is_other = |path| !fs::canonicalize(path).is_ok_and(|it| it == programs.directory);
        if expected_directory.is_some_and(is_other) {
            let actual = programs.directory.display();
            return Err(io::Error::other(format!(
                "they are in {actual}, not in --prefix"
            )));
        }
        // Whoever waited while another upgrade ended knows neither version nor programs.
        if running()? != programs.path("jaco", "") {
            return Err(io::Error::other("this is not the `jaco` that is installed"));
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
        let exists = |program, ending| programs.path(program, ending).symlink_metadata().is_ok();
        let is_half = exists("jaco", STAGED) && !exists("jacod", STAGED);
        if is_half && exists("jacod", KEPT) && exists("jaco", KEPT) {
            // The host lost power between the two renames.
            programs.put_back()?;
        }
        programs.unstage()?;
        // Better to fail now than after the download.
        programs.write("jacod", &[])?;
        programs.unstage()?;
        Ok(programs)
    }

    /// The daemon that is in place.
    pub(super) fn daemon(&self) -> PathBuf {
        self.path("jacod", "")
    }

    /// Writes new programs beside those in use. Returns the new daemon.
    pub(super) fn stage(&self, programs: &Unpacked) -> io::Result<PathBuf> {
        for (program, bytes) in PROGRAMS.iter().zip(programs) {
            self.write(program, bytes)?;
        }
        Ok(self.path("jacod", STAGED))
    }

    /// Puts the staged programs in place, or changes nothing. There is a whole program at any
    /// moment.
    pub(super) fn swap(&self) -> io::Result<()> {
        for program in PROGRAMS {
            let kept = self.path(program, KEPT);
            remove(&kept)?;
            fs::hard_link(self.path(program, ""), kept)?;
        }
        self.rename(STAGED).inspect_err(|_| {
            let _ = self.put_back();
        })
    }

    /// Puts the programs back that were in use before.
    pub(super) fn put_back(&self) -> io::Result<()> {
        self.rename(KEPT)
    }

    /// Tells the daemon how the upgrade ended.
    pub(super) fn note(&self, failed: Option<&FailedUpgrade>) -> io::Result<()> {
        failed_upgrade::keep(&self.directory, failed)
    }

    fn rename(&self, ending: &str) -> io::Result<()> {
        for program in PROGRAMS {
            let from = self.path(program, ending);
            fs::rename(&from, self.path(program, ""))?;
            // Two names of one file both stay.
            remove(&from)?;
        }
        File::open(&self.directory)?.sync_all()
    }

    /// Never writes through a link, or into a file that runs.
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

    /// In the other order than `rename`, so that what is left tells which of them was cut off.
    fn unstage(&self) -> io::Result<()> {
        let staged = PROGRAMS
            .iter()
            .rev()
            .map(|program| self.path(program, STAGED));
        staged.into_iter().try_for_each(|path| remove(&path))
    }

    fn path(&self, program: &str, ending: &str) -> PathBuf {
        self.directory.join(format!("{program}{ending}"))
    }
}

impl Drop for Programs {
    fn drop(&mut self) {
        let _ = self.unstage();
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The daemon and the command line.
pub(super) type Unpacked = [Vec<u8>; 2];

/// Reads both programs from the tarball of a release. Whatever else it has, and wherever that wants
/// to be, is left alone.
pub(super) fn unpack(tarball: &[u8], release: &str) -> io::Result<Unpacked> {
    let mut found = PROGRAMS.map(|_| None);
    let unpacked = GzDecoder::new(tarball).take(MAX_RELEASE_BYTES);
    for entry in Archive::new(unpacked).entries()? {
        let mut entry = entry?;
        let path = entry.path_bytes().into_owned();
        let is_it = |program: &str| path == format!("{release}/usr/bin/{program}").as_bytes();
        let Some(index) = PROGRAMS.iter().position(|program| is_it(program)) else {
            continue;
        };
        let is_plain = entry.header().entry_type().is_file() && entry.size() < MAX_PROGRAM_BYTES;
        if !is_plain || found[index].is_some() {
            return Err(io::Error::other(format!(
                "{} is no plain file",
                PROGRAMS[index]
            )));
        }
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes)?;
        found[index] = Some(bytes);
    }
    match found {
        [Some(jacod), Some(jaco)] => Ok([jacod, jaco]),
        _ => Err(io::Error::other("it does not have both programs")),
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
    fn programs_are_swapped_and_put_back_and_nothing_else_is_unpacked() {
        let host = tempfile::tempdir().unwrap();
        let path = |name: &str| host.path().join(name);
        let read = |name: &str| fs::read_to_string(path(name)).unwrap_or_default();
        fs::write(path("jaco"), "jaco 1").unwrap();
        fs::write(path("precious"), "mine").unwrap();
        assert!(Programs::of(host.path()).is_err(), "this is no node");
        fs::write(path("jacod"), "jacod 1").unwrap();
        // Left there by somebody who wants it written through.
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

        let programs = Programs::of(host.path()).unwrap();
        assert!(Programs::of(host.path()).is_err(), "two at once");
        let daemon = programs.stage(&whole).unwrap();
        assert_eq!(fs::read_to_string(daemon).unwrap(), "jacod 2");
        assert_eq!(read("jacod"), "jacod 1");
        programs.swap().unwrap();
        assert_eq!([read("jacod"), read("jaco")], ["jacod 2", "jaco 2"]);
        assert_eq!(
            [read("jacod.prev"), read("jaco.prev")],
            ["jacod 1", "jaco 1"]
        );
        programs.put_back().unwrap();
        assert_eq!([read("jacod"), read("jaco")], ["jacod 1", "jaco 1"]);
        drop(programs);
        let names = || fs::read_dir(host.path()).unwrap().count();
        assert_eq!((read("precious").as_str(), names()), ("mine", 3));

        // Without power after the first of the two renames.
        fs::write(path("jacod"), "jacod 2").unwrap();
        fs::write(path("jacod.prev"), "jacod 1").unwrap();
        fs::hard_link(path("jaco"), path("jaco.prev")).unwrap();
        fs::write(path("jaco.upgrading"), "jaco 2").unwrap();
        drop(Programs::of(host.path()).unwrap());
        assert_eq!([read("jacod"), read("jaco")], ["jacod 1", "jaco 1"]);
        assert_eq!(names(), 3, "something was left behind");
    }
}
