//! Reads this host's CPU and memory usage from `/sys` and `/proc`.

use std::path::PathBuf;

use jaco_core::node::health::usage::{self, Counters};
use jaco_core::ports::SystemProbe;

use super::mount_table;

/// The host's usage counters. If the daemon's root cgroup is not the real root, as when the host is
/// itself a container, that cgroup represents the host. Otherwise the counters come from `/proc`.
#[derive(Clone, Debug)]
pub struct HostUsage {
    root: PathBuf,
}

impl HostUsage {
    /// Creates a reader for the file system at `root`, which is `/` except in tests.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    fn read(&self, path: &str) -> Option<String> {
        std::fs::read_to_string(self.root.join(path)).ok()
    }

    fn cgroup_v2(&self) -> Option<Counters> {
        // The real root cgroup has no `memory.current`.
        let memory = self.read("sys/fs/cgroup/memory.current")?;
        let stat = self.read("sys/fs/cgroup/memory.stat")?;
        usage::cgroup_v2(&self.read("sys/fs/cgroup/cpu.stat")?, &memory, &stat)
    }

    fn cgroup_v1(&self) -> Option<Counters> {
        let memory = "sys/fs/cgroup/memory";
        if self.root.join(memory).join("release_agent").exists() {
            // This is the real root cgroup, whose figures include reclaimable cache.
            return None;
        }
        let spent = self.read("sys/fs/cgroup/cpuacct/cpuacct.usage")?;
        let held = self.read(&format!("{memory}/memory.usage_in_bytes"))?;
        usage::cgroup_v1(&spent, &held, &self.read(&format!("{memory}/memory.stat"))?)
    }

    fn proc(&self) -> Option<Counters> {
        usage::proc(&self.read("proc/stat")?, &self.read("proc/meminfo")?)
    }
}

impl SystemProbe for HostUsage {
    fn mount_point(&self, path: &str) -> Option<String> {
        let table = mount_table::read().ok()?;
        let mount = mount_table::mount_of(&table, self.real_path(path).as_ref())?;

        Some(mount.target.to_string_lossy().into_owned())
    }

    fn real_path(&self, path: &str) -> String {
        let mut existing = std::path::Path::new(path);
        let mut missing = Vec::new();
        loop {
            if let Ok(real) = existing.canonicalize() {
                let resolved = missing
                    .iter()
                    .rev()
                    .fold(real, |path, name| path.join(name));
                return resolved.to_string_lossy().into_owned();
            }
            let (Some(parent), Some(name)) = (existing.parent(), existing.file_name()) else {
                return path.to_owned();
            };
            missing.push(name.to_owned());
            existing = parent;
        }
    }

    fn counters(&self) -> Option<Counters> {
        self.cgroup_v2()
            .or_else(|| self.cgroup_v1())
            .or_else(|| self.proc())
    }
}
