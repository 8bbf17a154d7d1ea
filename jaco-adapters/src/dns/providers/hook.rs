//! Runs the operator's program to read and change records. For challenges, it gets the arguments
//! of lego's `exec` provider.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::ingress::dns_records::{RecordSet, RecordSetChange, RecordSetKind};
use jaco_core::ports::{DnsProvider, DnsProviderError};
use tokio::process::Command;

use super::failure::{refused, unreadable_listing};

const HOOK_TIMEOUT: Duration = Duration::from_secs(120);

/// A program and its first arguments.
pub(super) struct DnsHook(pub(super) Vec<String>);

impl DnsHook {
    /// Runs the program, and returns its standard output.
    async fn run(
        &self,
        action: &str,
        name: &str,
        rest: &[&str],
    ) -> Result<String, DnsProviderError> {
        let mut words = self.0.iter();
        let program = words.next().map_or("", String::as_str);
        let mut command = Command::new(program);
        command
            .args(words)
            .args([action, &format!("{name}.")])
            .args(rest)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let seconds = HOOK_TIMEOUT.as_secs();
        let output = tokio::time::timeout(HOOK_TIMEOUT, command.output())
            .await
            .map_err(|_| DnsProviderError(format!("{program} did not exit within {seconds} s")))?
            .map_err(|error| DnsProviderError(format!("cannot run {program}: {error}")))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy_owned(output.stdout));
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
        self.run("present", name, &[value]).await.map(drop)
    }

    async fn remove(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        self.run("cleanup", name, &[value]).await.map(drop)
    }

    async fn record_sets(
        &self,
        names: &BTreeSet<String>,
    ) -> Result<Vec<RecordSet>, DnsProviderError> {
        let mut sets = Vec::new();

        for name in names {
            let output = self.run("list", name, &[]).await?;
            for line in output.lines().filter(|line| !line.trim().is_empty()) {
                let words: Vec<&str> = line.split_whitespace().collect();
                let [kind, value, ..] = words[..] else {
                    return Err(unreadable_listing());
                };
                if !kind.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
                    return Err(unreadable_listing());
                }

                // The TTL is left to the program, since its provider may have a higher minimum.
                let kind = RecordSetKind::parse(kind);
                sets.extend(kind.map(|kind| RecordSet::new(name, kind, 0, [value])));
            }
        }
        Ok(sets)
    }

    async fn apply(&self, names: &[Vec<RecordSetChange>]) -> Result<(), DnsProviderError> {
        for RecordSetChange { new, .. } in names.iter().flatten() {
            let ttl = new.ttl.to_string();
            let mut arguments = vec![new.kind.as_str(), &ttl];
            arguments.extend(new.values.iter().map(String::as_str));

            self.run("set", &new.name, &arguments).await?;
        }
        Ok(())
    }
}
