use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::v3::id::{DeploymentName, ReplicaId};
use crate::v3::manifest::spec::Resources;
use crate::v3::time::Timestamp;

#[derive(Serialize, Deserialize)]
pub(crate) struct HistorySetting;

const WINDOW: Duration = Duration::from_secs(300);

const STALE_AFTER: u32 = 3;

pub const TRIGGER: u64 = 850;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUsage {
    pub average: Resources,
    pub at: Timestamp,
    pub interval: Duration,
    pub over: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasuredUsage {
    pub deployment: DeploymentName,
    pub replica: ReplicaId,
    pub used: Resources,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dimension {
    Cpu,
    Memory,
}

impl NodeUsage {
    pub fn counts(&self, now: Timestamp) -> bool {
        now <= self.at + self.interval * STALE_AFTER
    }
}

pub(super) fn blend(average: Resources, sample: Resources, passed: Duration) -> Resources {
    let (window, passed) = (WINDOW.as_millis(), passed.as_millis());
    let step = |old: u64, new: u64| {
        let sum = u128::from(old) * window + u128::from(new) * passed;
        u64::try_from(sum / (window + passed)).unwrap_or(u64::MAX)
    };
    Resources {
        cpu_millis: step(average.cpu_millis, sample.cpu_millis),
        memory_bytes: step(average.memory_bytes, sample.memory_bytes),
    }
}

pub fn share(used: Resources, capacity: Resources) -> (u64, Dimension) {
    let of = |used: u64, all: u64| {
        let share = (u128::from(used) * 1_000).checked_div(u128::from(all));
        u64::try_from(share.unwrap_or(0)).unwrap_or(u64::MAX)
    };
    let cpu = of(used.cpu_millis, capacity.cpu_millis);
    let memory = of(used.memory_bytes, capacity.memory_bytes);
    if cpu >= memory {
        (cpu, Dimension::Cpu)
    } else {
        (memory, Dimension::Memory)
    }
}
