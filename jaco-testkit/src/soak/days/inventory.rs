//! Counts the resources of a host that could leak. Routes are compared with the state instead,
//! because recent scheduled runs have routes too.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::bed::{Host, memory_of};

/// The allowed memory growth. The audit log grows, and buffers keep their peak size.
const MORE_MEMORY_MB: usize = 64;
/// The allowed growth in descriptors. Connections of peers and clients come and go.
const MORE_DESCRIPTORS: usize = 16;
/// The allowed growth of the data directory. The log grows between snapshots.
const MORE_DISK_MB: usize = 64;

/// The resource counts of one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inventory {
    /// The daemon's resident memory.
    pub memory_mb: usize,
    /// The daemon's open files and sockets.
    pub descriptors: usize,
    /// The size of the data directory.
    pub disk_mb: usize,
    /// The number of bridges, veth interfaces and tunnels.
    pub links: usize,
    /// The number of Docker networks.
    pub networks: usize,
    /// The number of Docker volumes.
    pub volumes: usize,
    /// The number of sets, chains and rules in the daemon's table.
    pub rules: usize,
}

impl Inventory {
    /// Counts the resources of a host.
    pub(super) fn of(host: &Host) -> Result<Self> {
        let pid = host.daemon().pid().context("jacod is not running")?;
        let data = host.daemon().data().display().to_string();
        let disk = output(host, &["du", "--summarize", "--block-size=1M", &data])?;
        let disk = disk.split_whitespace().next().context("no size")?;
        let table = output(host, &["nft", "--json", "list", "table", "inet", "jaco"])?;
        let table: Value = serde_json::from_str(&table)?;
        let count = |words: &[&str]| output(host, words).map(|lines| lines.lines().count());
        Ok(Self {
            memory_mb: (memory_of(pid, "VmRSS")? >> 20) as usize,
            descriptors: fs::read_dir(format!("/proc/{pid}/fd"))?.count(),
            disk_mb: disk.parse()?,
            links: count(&["ip", "-oneline", "link"])?,
            networks: count(&["docker", "network", "ls", "--quiet"])?,
            volumes: count(&["docker", "volume", "ls", "--quiet"])?,
            rules: table["nftables"].as_array().map_or(0, Vec::len),
        })
    }

    /// Returns true if no count exceeds `before` by more than its allowance.
    pub(super) fn is_no_more_than(&self, before: &Self) -> bool {
        self.memory_mb <= before.memory_mb + MORE_MEMORY_MB
            && self.descriptors <= before.descriptors + MORE_DESCRIPTORS
            && self.disk_mb <= before.disk_mb + MORE_DISK_MB
            && self.links <= before.links
            && self.networks <= before.networks
            && self.volumes <= before.volumes
            && self.rules <= before.rules
    }
}

fn output(host: &Host, words: &[&str]) -> Result<String> {
    let output = host.run(Command::new(words[0]).args(&words[1..]))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "{words:?}: {}", output.status);
    Ok(text)
}
