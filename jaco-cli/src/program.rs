//! Runs a local program for its output, within limits of time and size.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use jaco_core::manifest::decode_text;
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};

const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_OUTPUT_BYTES: u64 = 1 << 20;

/// The reason why a program printed no usable output. Its text follows the command line.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProgramFailure {
    #[error("could not be run: {0}")]
    Io(#[from] io::Error),
    #[error("failed with {0}")]
    Status(ExitStatus),
    #[error("did not end within {} s, or its child kept the output open", TIMEOUT.as_secs())]
    TimedOut,
    #[error("printed more than {MAX_OUTPUT_BYTES} bytes")]
    TooLarge,
    #[error("printed text that is not UTF-8")]
    NotText,
    #[error("printed nothing")]
    Empty,
}

/// Returns the standard output without one final newline. Kills a program that exceeds a limit.
pub(crate) async fn output(command: &mut Command) -> Result<String, ProgramFailure> {
    let bytes = run(command, TIMEOUT).await?;
    let text = decode_text(&bytes).map_err(|_| ProgramFailure::NotText)?;

    let line = text
        .strip_suffix("\r\n")
        .or_else(|| text.strip_suffix('\n'));
    match line.unwrap_or(&text) {
        "" => Err(ProgramFailure::Empty),
        value => Ok(value.to_owned()),
    }
}

async fn run(command: &mut Command, limit: Duration) -> Result<Vec<u8>, ProgramFailure> {
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let finished = tokio::time::timeout(limit, read_output(&mut child)).await;

    // The child has an ID only until it has been awaited.
    #[cfg(unix)]
    if let Some(id) = child.id() {
        kill_tree(id).await;
    }
    finished.map_err(|_| ProgramFailure::TimedOut)?
}

async fn read_output(child: &mut Child) -> Result<Vec<u8>, ProgramFailure> {
    let stdout = child.stdout.take().expect("standard output is piped");

    let mut bytes = Vec::new();
    stdout
        .take(MAX_OUTPUT_BYTES + 1)
        .read_to_end(&mut bytes)
        .await?;
    if bytes.len() as u64 > MAX_OUTPUT_BYTES {
        return Err(ProgramFailure::TooLarge);
    }

    let status = child.wait().await?;
    if status.success() {
        Ok(bytes)
    } else {
        Err(ProgramFailure::Status(status))
    }
}

/// Kills a process and the descendants that `ps` lists. A process group would be simpler, but a
/// program in a background group cannot ask for a passphrase on the terminal.
#[cfg(unix)]
async fn kill_tree(root: u32) {
    use rustix::process::{Pid, Signal, kill_process};

    let Ok(listing) = Command::new("ps")
        .args(["-A", "-o", "pid=", "-o", "ppid="])
        .output()
        .await
    else {
        return;
    };
    let mut processes: Vec<(u32, u32)> = String::from_utf8_lossy(&listing.stdout)
        .lines()
        .filter_map(|line| {
            let (id, parent) = line.trim().split_once(' ')?;
            Some((id.parse().ok()?, parent.trim().parse().ok()?))
        })
        .collect();

    let mut pending = vec![root];
    while let Some(id) = pending.pop() {
        if let Some(pid) = i32::try_from(id).ok().and_then(Pid::from_raw) {
            // It may have ended since the listing.
            let _ = kill_process(pid, Signal::KILL);
        }

        let children = processes.extract_if(.., |(_, parent)| *parent == id);
        pending.extend(children.map(|(child, _)| child));
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[tokio::test]
    async fn timeout_also_kills_the_children() {
        let (reader, writer) = io::pipe().unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "sleep 60 & wait"]).stderr(writer);
        let began = Instant::now();

        let outcome = run(&mut command, Duration::from_secs(1)).await;
        assert!(matches!(outcome, Err(ProgramFailure::TimedOut)));

        // The pipe ends with the last process that has inherited it.
        drop(command);
        io::read_to_string(reader).unwrap();
        assert!(began.elapsed() < Duration::from_secs(50));
    }
}
