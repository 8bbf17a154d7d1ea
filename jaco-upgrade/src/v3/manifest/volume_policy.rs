use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::schedule::Schedule;
use crate::v3::id::ServiceName;

pub const MAX_COPIED_VOLUMES: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumePolicy {
    pub backup: Option<BackupPolicy>,
    pub standby: Option<Duration>,
    pub promote_after: Option<Duration>,
    pub pause: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPolicy {
    pub schedule: Schedule,
    pub keep: u32,
    pub test_every: Duration,
    pub rate_limit: Option<u64>,
    pub service: Option<ServiceName>,
    pub before: Vec<String>,
    pub after: Vec<String>,
    pub check: Vec<String>,
}
