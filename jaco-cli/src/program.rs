//! Runs a local program for its output, within limits of time and size.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::process::Command;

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
    let finished = tokio::time::timeout(TIMEOUT, run(command)).await;
    let bytes = finished.map_err(|_| ProgramFailure::TimedOut)??;
    let text = String::from_utf8(bytes).map_err(|_| ProgramFailure::NotText)?;

    let line = text
        .strip_suffix("\r\n")
        .or_else(|| text.strip_suffix('\n'));
    match line.unwrap_or(&text) {
        "" => Err(ProgramFailure::Empty),
        value => Ok(value.to_owned()),
    }
}

async fn run(command: &mut Command) -> Result<Vec<u8>, ProgramFailure> {
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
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
