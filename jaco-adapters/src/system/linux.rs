//! Linux-specific access to a node's users, disks and process limits.

use std::fs::DirBuilder;
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

use jaco_core::ports::DataDisk;
use jaco_core::ports::container_runtime::Disk;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Disables transparent huge pages for this process, because idle connections use only a small part
/// of each (ADR 0013). Has no effect if the kernel does not support it.
pub fn use_small_pages() {
    if let Err(error) = nix::sys::prctl::set_thp_disable(true) {
        tracing::debug!(%error, "failed to disable huge pages");
    }
}

/// Returns the text of `/etc/resolv.conf`, or an empty string if it cannot be read.
pub fn resolv_conf() -> String {
    std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default()
}

/// Returns true if the program is on the `PATH`.
pub fn has_program(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(name).is_file())
}

/// Returns the effective user ID of this process.
pub fn user() -> u32 {
    nix::unistd::geteuid().as_raw()
}

/// Runs `act` with a different umask. The umask is process-wide, so use this only at startup.
pub fn with_umask<T>(mask: u32, act: impl FnOnce() -> T) -> T {
    let mask = nix::sys::stat::Mode::from_bits_truncate(mask);
    let before = nix::sys::stat::umask(mask);
    let done = act();
    nix::sys::stat::umask(before);
    done
}

/// Returns the name of a user, or the numeric ID if the user has no name.
pub fn user_name(uid: u32) -> String {
    let user = nix::unistd::User::from_uid(uid.into()).ok().flatten();
    user.map_or_else(|| uid.to_string(), |user| user.name)
}

/// Raises the open-file limit to the hard limit and returns it.
///
/// # Errors
///
/// Fails if the limit cannot be read or set.
pub fn raise_file_limit() -> std::io::Result<u64> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    if soft < hard {
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
    }
    Ok(hard)
}

/// Returns the open-file limit of this process.
///
/// # Errors
///
/// Fails if the limit cannot be read.
pub fn file_limit() -> std::io::Result<u64> {
    Ok(getrlimit(Resource::RLIMIT_NOFILE)?.0)
}

/// Protects this process's memory from core dumps and from other processes of the same user.
///
/// # Errors
///
/// Fails if the kernel rejects either setting.
pub fn forbid_core_dumps() -> std::io::Result<()> {
    setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
    nix::sys::prctl::set_dumpable(false)?;
    Ok(())
}

/// Returns the disk usage for a directory, or for its nearest ancestor that this user can access.
///
/// # Errors
///
/// Fails if `statvfs` fails.
pub fn disk(directory: &Path) -> std::io::Result<Disk> {
    let mut places = directory.ancestors().map(nix::sys::statvfs::statvfs);
    let denied = |seen: &Result<_, _>| !matches!(seen, Err(nix::errno::Errno::EACCES));
    let disk = places.find(denied).ok_or(std::io::ErrorKind::NotFound)??;
    let bytes = |blocks| blocks * disk.fragment_size();
    let used = bytes(disk.blocks() - disk.blocks_free());
    Ok(Disk {
        used,
        size: used + bytes(disk.blocks_available()),
    })
}

/// The daemon's data directory.
pub struct DataDirectory(pub std::path::PathBuf);

impl DataDisk for DataDirectory {
    fn path(&self) -> String {
        self.0.display().to_string()
    }

    fn usage(&self) -> Option<Disk> {
        disk(&self.0).ok()
    }

    fn require_room(&self, bytes: u64) -> std::io::Result<()> {
        require_room(&self.0, bytes)
    }
}

/// Returns the maximum number of inotify instances per user.
pub fn inotify_instances() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/sys/fs/inotify/max_user_instances");
    text.ok()?.trim().parse().ok()
}

/// Free space in bytes that is always reserved for a member's log.
const MIN_FREE_BYTES: u64 = 16 << 20;

/// Checks that a member could still write to a directory after adding `more` bytes to it.
///
/// # Errors
///
/// Fails if the disk is too full or not writable.
pub fn require_room(directory: &Path, more: u64) -> std::io::Result<()> {
    let probe = directory.join("probe");
    // A concurrent check can remove the file, so it is opened only once.
    let written = std::fs::File::create(&probe).and_then(|mut file| {
        file.write_all(&[0; 4096])?;
        file.sync_all()
    });
    let _ = std::fs::remove_file(&probe);
    written?;
    let disk = nix::sys::statvfs::statvfs(directory)?;
    match disk.blocks_available() * disk.fragment_size() {
        free if free < MIN_FREE_BYTES + more => Err(std::io::ErrorKind::StorageFull.into()),
        _ => Ok(()),
    }
}

/// Creates a directory for secrets if it does not exist, and checks that it is safe to use.
///
/// # Errors
///
/// Fails if the directory is not on a tmpfs or is writable by other users.
pub fn require_memory(directory: &Path) -> std::io::Result<()> {
    let refused = |why: &str| Err(std::io::Error::other(why.to_owned()));
    if !directory.exists() {
        DirBuilder::new()
            .recursive(true)
            .mode(0o750)
            .create(directory)?;
    }
    let kind = nix::sys::statfs::statfs(directory)?.filesystem_type();
    if kind != nix::sys::statfs::TMPFS_MAGIC {
        return refused(
            "the directory must be on a tmpfs, such as /run, so that secrets never reach a disk",
        );
    }
    let found = std::fs::metadata(directory)?;
    if found.mode() & 0o022 != 0 || ![0, user()].contains(&found.uid()) {
        return refused(
            "the directory is writable by other users; it must belong to the daemon's user with \
             mode 0750",
        );
    }
    Ok(())
}

/// Returns the ID of the local group called `name`.
pub fn group(name: &str) -> Option<u32> {
    nix::unistd::Group::from_name(name)
        .ok()
        .flatten()
        .map(|group| group.gid.as_raw())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn secrets_directory_must_be_private_tmpfs() {
        let name = format!("jaco-memory-{}", std::process::id());
        let (memory, disk) = (
            Path::new("/dev/shm").join(&name),
            Path::new("/var/tmp").join(&name),
        );
        require_memory(&memory).unwrap();
        require_memory(&memory).unwrap();
        assert!(require_memory(&disk).is_err());
        std::fs::remove_dir(&disk).unwrap();
        let open = std::fs::Permissions::from_mode(0o777);
        std::fs::set_permissions(&memory, open).unwrap();
        assert!(
            require_memory(&memory).is_err(),
            "the directory is writable by other users"
        );
        std::fs::remove_dir(&memory).unwrap();
    }
}
