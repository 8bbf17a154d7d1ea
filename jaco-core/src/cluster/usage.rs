//! Resource usage of nodes: the moving average and the resulting pressure. All values are integers,
//! so every copy of the state computes the same result.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::{DeploymentName, ReplicaId};
use crate::manifest::spec::Resources;
use crate::time::Timestamp;

/// The time constant of the moving average.
const WINDOW: Duration = Duration::from_secs(300);

/// Number of reporting intervals after which a sample is stale.
const STALE_AFTER: u32 = 3;

/// The usage, in thousandths of capacity, above which a node is under pressure.
pub const TRIGGER: u64 = 850;

/// The resource usage of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUsage {
    /// The exponential moving average over five minutes.
    pub average: Resources,
    /// The time of the last report.
    pub at: Timestamp,
    /// The node's reporting interval.
    pub interval: Duration,
    /// The number of consecutive reports with an average above [`TRIGGER`].
    pub over: u32,
}

/// The recent resource usage of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasuredUsage {
    pub deployment: DeploymentName,
    pub replica: ReplicaId,
    pub used: Resources,
}

/// A dimension of [`Resources`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dimension {
    Cpu,
    Memory,
}

impl NodeUsage {
    /// Returns true if the report is recent enough to use.
    pub fn counts(&self, now: Timestamp) -> bool {
        now <= self.at + self.interval * STALE_AFTER
    }
}

/// Updates an exponential moving average with a sample, weighted by the time `passed` that it
/// covers.
pub(crate) fn blend(average: Resources, sample: Resources, passed: Duration) -> Resources {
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

/// Returns `used` as a share of `capacity`, in thousandths, for the resource where it is highest. A
/// resource with zero capacity counts as unused.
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
