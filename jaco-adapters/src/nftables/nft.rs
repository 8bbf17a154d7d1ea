//! Runs the program `nft`.

use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::ports::HostError;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::sync::Notify;

/// Timeout of an `nft` call. It expires only if the kernel hangs.
const NFT_COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
/// Delay before restarting `nft monitor` after it exits.
const MONITOR_RETRY_AFTER: Duration = Duration::from_secs(30);

/// The family and the name of a table.
pub(super) type TableName = (&'static str, &'static str);

/// Returns a table as JSON, or `None` if it does not exist.
pub(super) async fn list(table: TableName) -> Result<Option<Vec<u8>>, HostError> {
    list_as("--json", table).await
}

/// Returns a table in a form for comparisons, without the elements of its sets.
pub(super) async fn list_rules(table: TableName) -> Result<Option<Vec<u8>>, HostError> {
    // Newer versions add the number of elements as a comment.
    let without_comments = |listing: Vec<u8>| {
        listing
            .split(|byte| *byte == b'\n')
            .filter_map(|line| line.split(|byte| *byte == b'#').next())
            .flat_map(<[u8]>::trim_ascii)
            .copied()
            .collect()
    };

    Ok(list_as("--terse", table).await?.map(without_comments))
}

async fn list_as(option: &str, table: TableName) -> Result<Option<Vec<u8>>, HostError> {
    match run(&[option, "list", "table", table.0, table.1], b"").await {
        // nft exits with 1 for every failure. Only its output shows that the table is missing.
        Err(HostError::Failed(reason)) if reason.contains("No such file") => Ok(None),
        listing => listing.map(Some),
    }
}

pub(super) async fn run(arguments: &[&str], input: &[u8]) -> Result<Vec<u8>, HostError> {
    let mut command = command(arguments);
    let call = crate::command::output_with_input(&mut command, input);
    let output = tokio::time::timeout(NFT_COMMAND_TIMEOUT, call)
        .await
        .map_err(|_| HostError::Failed("nft timed out".to_owned()))?
        .map_err(|error| unavailable(&error))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let line = stderr.lines().next().unwrap_or("no reason given").trim();
    if line.contains("Operation not permitted") {
        return Err(HostError::Unavailable(format!("nft: {line}")));
    }
    Err(HostError::Failed(format!("nft: {line}")))
}

fn command(arguments: &[&str]) -> Command {
    let mut command = crate::command::command("nft");
    command
        .args(arguments)
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    command
}

fn unavailable(error: &io::Error) -> HostError {
    match error.kind() {
        io::ErrorKind::NotFound => HostError::Unavailable("nft is not installed".to_owned()),
        _ => HostError::Unavailable(format!("nft: {error}")),
    }
}

/// Notifies of every change to each table, including our own changes.
pub(super) async fn watch(tables: [(TableName, Arc<Notify>); 2]) {
    let tables = tables.map(|((family, name), changed)| (format!("{family} {name}"), changed));
    loop {
        let child = command(&["monitor"])
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        if let Ok(mut child) = child
            && let Some(stdout) = child.stdout.take()
        {
            let mut lines = BufReader::new(stdout).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                for (_, changed) in tables.iter().filter(|(mention, _)| line.contains(mention)) {
                    changed.notify_one();
                }
            }
        }
        tokio::time::sleep(MONITOR_RETRY_AFTER).await;
    }
}
