//! Runs the host's system administration programs.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use tokio::io::AsyncWriteExt;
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

/// Runs a program with `input` on its standard input, and returns its output.
pub(crate) async fn output_with_input(command: &mut Command, input: &[u8]) -> io::Result<Output> {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // Ignore write errors: a program that exits early reports its own error.
        let _ = stdin.write_all(input).await;
    }
    child.wait_with_output().await
}
