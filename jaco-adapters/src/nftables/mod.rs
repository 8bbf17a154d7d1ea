//! Implements the `Firewall` port with the JSON interface of `nft`. See
//! `docs/concepts/networking.md`.
//!
//! Only our own table is ever listed, because other tables may contain rules that `nft` cannot
//! print.

mod conntrack;

use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::addresses::Pool;
use jaco_core::node::network::firewall::{Ruleset, TABLE};
use jaco_core::node::network::forwarding::AddressForward;
use jaco_core::ports::{Firewall, HostError};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// Timeout of an `nft` call. It expires only if the kernel hangs.
const NFT_COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
/// Delay before restarting `nft monitor` after it exits.
const MONITOR_RETRY_AFTER: Duration = Duration::from_secs(30);

/// JACO's nftables table in this network namespace.
pub struct Nftables {
    changed: Arc<Notify>,
    monitor: AbortHandle,
}

impl Nftables {
    /// Starts watching the table for changes. Must be called within a tokio runtime.
    pub fn start() -> Self {
        let changed = Arc::new(Notify::new());
        let monitor = tokio::spawn(watch(Arc::clone(&changed))).abort_handle();
        Self { changed, monitor }
    }
}

impl Drop for Nftables {
    fn drop(&mut self) {
        self.monitor.abort();
    }
}

#[async_trait]
impl Firewall for Nftables {
    async fn replace(&self, ruleset: &Ruleset) -> Result<(), HostError> {
        let input = ruleset.replacement().to_string();
        run(&["-j", "-f", "-"], input.as_bytes()).await.map(drop)
    }

    async fn observe(&self) -> Result<Ruleset, HostError> {
        let (family, table) = TABLE;
        let listing = match run(&["-j", "list", "table", family, table], b"").await {
            // nft exits with 1 for every failure. Only its output shows that the table is missing.
            Err(HostError::Failed(reason)) if reason.contains("No such file") => {
                return Ok(Ruleset::default());
            }
            listing => listing?,
        };
        let listing = serde_json::from_slice(&listing);
        let listing = listing.map_err(|error| HostError::Failed(format!("nft: {error}")))?;
        Ok(Ruleset::of_listing(&listing))
    }

    async fn changed(&self) {
        self.changed.notified().await;
    }

    async fn forget_misdirected_flows(
        &self,
        forwards: &[AddressForward],
        pool: Pool,
    ) -> Result<(), HostError> {
        let forwards = forwards.to_vec();
        let forgotten =
            tokio::task::spawn_blocking(move || conntrack::forget_misdirected(&forwards, pool))
                .await;

        let forgotten = forgotten.unwrap_or_else(|error| Err(io::Error::other(error)));
        forgotten.map_err(|error| HostError::Failed(format!("conntrack: {error}")))
    }
}

async fn run(arguments: &[&str], input: &[u8]) -> Result<Vec<u8>, HostError> {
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

/// Notifies `changed` on every change to our table, including our own changes.
async fn watch(changed: Arc<Notify>) {
    let mention = format!("{} {}", TABLE.0, TABLE.1);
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
                if line.contains(&mention) {
                    changed.notify_one();
                }
            }
        }
        tokio::time::sleep(MONITOR_RETRY_AFTER).await;
    }
}
