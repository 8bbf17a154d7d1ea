//! Backups and standby copies of volumes (`backup` and `volumes` in `jaco.yaml`).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::schedule::Schedule;
use crate::values::id::ServiceName;

/// Maximum run time of a command of the user's.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);

/// The default for the longest pause of a volume's containers during a copy.
pub const DEFAULT_PAUSE: Duration = Duration::from_secs(60);
/// The interval of a standby copy that `jaco.yaml` does not set.
pub const DEFAULT_STANDBY: Duration = Duration::from_secs(300);
/// The default for the time that can be recovered from a write-ahead log.
pub const DEFAULT_WAL_WINDOW: Duration = Duration::from_secs(7 * 86_400);
/// Maximum number of volumes in a deployment whose volumes are copied.
pub const MAX_COPIED_VOLUMES: usize = 256;

/// The protection of one volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumePolicy {
    pub backup: Option<BackupPolicy>,
    /// The interval at which a copy on a second node is updated.
    pub standby: Option<Duration>,
    /// True if `jaco.yaml` does not set `standby`, which then needs several nodes.
    #[serde(default)]
    pub is_standby_implied: bool,
    /// True if a PostgreSQL streams its commits to a standby, in place of a copy at intervals.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_synchronous: bool,
    /// The time after the loss of the volume's node at which the standby copy is promoted.
    pub promote_after: Option<Duration>,
    /// The longest pause of the volume's containers, or `None` to copy while they run.
    pub pause: Option<Duration>,
}

/// The scheduled backups of one volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPolicy {
    pub schedule: Schedule,
    /// True if `jaco.yaml` does not set `backup`, which then needs a store.
    #[serde(default)]
    pub is_implied: bool,
    /// The setting for a backup before each update that may change the volume. Unless it is set,
    /// there is one if the store can take it.
    #[serde(default)]
    pub on_update: Option<bool>,
    /// Number of backups to keep.
    pub keep: u32,
    /// Minimum time between two backups that get a test restore.
    pub test_every: Duration,
    /// Maximum upload rate in bytes per second.
    pub rate_limit: Option<u64>,
    /// The time for which the write-ahead log of a PostgreSQL is kept, or `None` to archive none.
    #[serde(default = "default_wal", skip_serializing_if = "is_default_wal")]
    pub wal: Option<Duration>,
    /// The service in which the commands run, or `None` for the one that mounts the volume.
    pub service: Option<ServiceName>,
    /// A command to run before the copy, or empty for none.
    pub before: Vec<String>,
    /// A command to run after the copy, even a failed one.
    pub after: Vec<String>,
    /// A command that must succeed on the volume of a test restore.
    pub check: Vec<String>,
}

impl BackupPolicy {
    pub(super) fn has_commands(&self) -> bool {
        !(self.before.is_empty() && self.after.is_empty() && self.check.is_empty())
    }
}

fn default_wal() -> Option<Duration> {
    Some(DEFAULT_WAL_WINDOW)
}

fn is_default_wal(window: &Option<Duration>) -> bool {
    *window == default_wal()
}
