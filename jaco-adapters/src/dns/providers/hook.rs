//! Runs the operator's program to change records, with the arguments of lego's `exec` provider.

use std::process::Stdio;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::ports::{DnsProvider, DnsProviderError};
use tokio::process::Command;

use super::failure::refused;

const HOOK_TIMEOUT: Duration = Duration::from_secs(120);

/// A program and its first arguments.
pub(super) struct DnsHook(pub(super) Vec<String>);

impl DnsHook {
    async fn run(&self, action: &str, name: &str, value: &str) -> Result<(), DnsProviderError> {
        let mut words = self.0.iter();
        let program = words.next().map_or("", String::as_str);
        let mut command = Command::new(program);
        command
            .args(words)
            .args([action, &format!("{name}."), value])
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let seconds = HOOK_TIMEOUT.as_secs();
        let output = tokio::time::timeout(HOOK_TIMEOUT, command.output())
            .await
            .map_err(|_| DnsProviderError(format!("{program} did not exit within {seconds} s")))?
            .map_err(|error| DnsProviderError(format!("cannot run {program}: {error}")))?;
        if output.status.success() {
            return Ok(());
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        let last_line = stderr.trim_end().lines().last().unwrap_or_default();
        Err(refused(
            format!("{program} failed ({})", output.status),
            last_line,
        ))
    }
}

#[async_trait]
impl DnsProvider for DnsHook {
    async fn add(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        self.run("present", name, value).await
    }

    async fn remove(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        self.run("cleanup", name, value).await
    }
}
