//! Runs the host's system administration programs.

use std::path::{Path, PathBuf};

use tokio::process::Command;

/// Directories to search. Daemons often start without the `sbin` directories in their `PATH`.
const FOLDERS: [&str; 6] = [
    "/usr/local/sbin",
    "/usr/sbin",
    "/sbin",
    "/usr/local/bin",
    "/usr/bin",
    "/bin",
];

/// Returns a command for a program such as `nft`.
///
/// Uses the full path, because a command with a custom `PATH` is spawned by forking the process,
/// which is slow for a large daemon.
pub(crate) fn command(name: &str) -> Command {
    let paths = FOLDERS.iter().map(|folder| Path::new(folder).join(name));
    let mut programs = paths.filter(|path| path.is_file());
    Command::new(programs.next().unwrap_or_else(|| PathBuf::from(name)))
}
