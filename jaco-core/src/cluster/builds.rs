//! The builder of a git source, and the images that it has built. See `docs/adr/0054-builds.md`.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::id::NodeName;

const MIN_MEMORY: u64 = 32 << 20;
const DEFAULT_DISK: u64 = 10 << 30;
const DEFAULT_TIME: Duration = Duration::from_secs(30 * 60);
const MAX_TIME: Duration = Duration::from_secs(3_600);
/// A build leaves this many bytes of a disk free, or a tenth of a small one.
const DISK_RESERVE: u64 = 2 << 30;

/// The node that builds the commits of a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceBuilder {
    pub node: NodeName,
    pub limits: BuildLimits,
}

/// The limits of one image's build.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildLimits {
    /// In bytes. The default is half of the node's memory.
    pub memory: Option<u64>,
    /// In bytes. It also limits the cache that stays.
    pub disk: Option<u64>,
    pub time: Option<Duration>,
}

/// The inputs of a build, as BuildKit has reported them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildTrace {
    /// The hash of all base images and downloads.
    pub(crate) materials: String,
    /// True if the Dockerfile adds a URL, whose contents only another build can compare.
    pub(crate) has_downloads: bool,
    /// The paths in the context, with wildcards. An empty one is the entire context.
    pub(crate) paths: BTreeSet<String>,
    /// The paths of the result's `VOLUME`, if the builder has reported anything.
    pub(crate) volumes: Option<BTreeSet<String>>,
}

/// The image that a source has last built for a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuiltImage {
    pub(crate) name: String,
    pub(crate) trace: BuildTrace,
    pub(crate) fingerprint: String,
}

impl SourceBuilder {
    pub(super) fn check(&self) -> Result<(), Error> {
        let BuildLimits { memory, disk, time } = self.limits;
        let rules = [
            (
                memory.is_none_or(|bytes| bytes >= MIN_MEMORY),
                "--build-memory must be at least 32m",
            ),
            (
                disk.is_none_or(|bytes| bytes >= MIN_MEMORY),
                "--build-disk must be at least 32m",
            ),
            (
                time.is_none_or(|time| !time.is_zero() && time <= MAX_TIME),
                "--build-timeout must be between 1s and 1h",
            ),
        ];

        Error::unless_all_hold("source", &rules)
    }
}

impl BuildLimits {
    /// The weight of a build on a busy processor. A container has 1,024.
    pub const CPU_SHARES: u64 = 64;
    /// Maximum number of processes and threads.
    pub const PROCESSES: u64 = 4_096;

    /// Returns the memory for a build that starts now. It never gets all that is available, since
    /// the kernel would then choose among all processes which to kill.
    pub fn memory_within(&self, total: u64, available: u64) -> u64 {
        self.memory
            .unwrap_or(total / 2)
            .min(available / 4 * 3)
            .max(MIN_MEMORY)
    }

    /// Returns the disk space for a build that starts now.
    pub fn disk_within(&self, size: u64, free: u64) -> u64 {
        self.cache_size()
            .min(free.saturating_sub(DISK_RESERVE.min(size / 10)))
    }

    /// Returns the size to which the builder's cache is reduced after a build.
    pub fn cache_size(&self) -> u64 {
        self.disk.unwrap_or(DEFAULT_DISK)
    }

    /// Returns the time after which a build is cancelled. The wait for its turn does not count.
    pub fn timeout(&self) -> Duration {
        self.time.unwrap_or(DEFAULT_TIME)
    }
}
