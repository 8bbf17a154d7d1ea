use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::v3::error::Error;
use crate::v3::id::NodeName;

const MIN_MEMORY: u64 = 32 << 20;
const MAX_TIME: Duration = Duration::from_secs(3_600);
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceBuilder {
    pub node: NodeName,
    pub limits: BuildLimits,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildLimits {
    pub memory: Option<u64>,
    pub disk: Option<u64>,
    pub time: Option<Duration>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildTrace {
    pub(crate) materials: String,
    pub(crate) has_downloads: bool,
    pub(crate) paths: BTreeSet<String>,
    pub(crate) volumes: Option<BTreeSet<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BuiltImage {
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
