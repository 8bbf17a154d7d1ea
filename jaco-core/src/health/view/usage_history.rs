//! The usage of the last week, for the plots of the console.
//!
//! The state has the current usage of all nodes, so each node samples its own copy, and answers
//! without asking the others. It keeps one file for each hour.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cluster::Usage;
use super::top::Top;
use crate::access::Rights;
use crate::cluster::engine::Disk;
use crate::cluster::node::NodeStatus;
use crate::cluster::{ClusterState, Command};
use crate::id::{DeploymentName, NodeName, ReplicaId};
use crate::time::Timestamp;

/// The time between two samples of a node.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
/// The time for which samples are kept.
pub const RETENTION: Duration = Duration::from_secs(7 * 86_400);

const HOUR_MILLIS: u64 = 3_600_000;
/// Number of points into which a long range is divided.
const MAX_POINTS: u32 = 336;
/// Number of deployments that a sample has by name: the busiest for traffic, and the largest for
/// CPU and memory. The traffic of the rest is summed up.
const MAX_DEPLOYMENTS: usize = 32;

/// The usage over a range of time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsageHistory {
    /// True after `jaco cluster keep-usage on`.
    pub is_recorded: bool,
    /// The time that one point covers.
    pub step_seconds: u64,
    /// The points, oldest first.
    pub samples: Vec<UsagePoint>,
    /// The current use of Docker's disk, on each node that responded.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub disks: BTreeMap<NodeName, DiskUsage>,
}

/// The use of a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskUsage {
    pub used: u64,
    pub capacity: u64,
}

impl From<Disk> for DiskUsage {
    fn from(disk: Disk) -> Self {
        Self {
            used: disk.used,
            capacity: disk.size,
        }
    }
}

/// The highest values within one step, so that a short peak stays visible in a long range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsagePoint {
    pub at: Timestamp,
    /// The nodes that had reported recently.
    pub nodes: BTreeMap<NodeName, UsageShares>,
    pub requests_per_minute: u64,
    pub errors_per_minute: u64,
    /// The deployments that the caller can see.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub deployments: BTreeMap<DeploymentName, DeploymentUsage>,
}

/// The usage of one deployment, summed over its replicas and routes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentUsage {
    /// Thousandths of a core, or `None` if it was not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_millis: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    pub requests_per_minute: u64,
    pub errors_per_minute: u64,
}

/// A node's usage, in thousandths of its capacity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsageShares {
    pub cpu: u64,
    pub memory: u64,
}

/// The usage at one instant, as a node stores it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredUsage {
    at: Timestamp,
    nodes: BTreeMap<NodeName, UsageShares>,
    /// The requests and errors per minute.
    traffic: BTreeMap<DeploymentName, [u64; 2]>,
    /// The thousandths of a core, and the bytes of memory.
    #[serde(default)]
    resources: BTreeMap<DeploymentName, [u64; 2]>,
}

impl StoredUsage {
    /// Takes a sample of the figures of `jaco top`.
    pub fn of(top: &Top, at: Timestamp) -> Self {
        let share = |usage: Usage| {
            usage
                .used?
                .saturating_mul(1_000)
                .checked_div(usage.capacity)
        };
        let nodes = top.nodes.iter().filter_map(|node| {
            let cpu = share(node.cpu).filter(|_| node.status != NodeStatus::Unreachable)?;
            let memory = share(node.memory)?;
            Some((node.hostname.clone(), UsageShares { cpu, memory }))
        });

        let mut routes = Vec::from_iter(&top.routes);
        routes.retain(|route| route.requests_per_minute > 0);
        routes.sort_by_key(|route| Reverse(route.requests_per_minute));

        let mut traffic: BTreeMap<DeploymentName, [u64; 2]> = BTreeMap::new();
        for route in routes {
            let has_room =
                traffic.len() < MAX_DEPLOYMENTS || traffic.contains_key(&route.deployment);
            let name = if has_room {
                route.deployment.as_str()
            } else {
                ""
            };

            let [requests, errors] = traffic.entry(name.into()).or_default();
            *requests += route.requests_per_minute;
            *errors += route.errors_per_minute;
        }

        Self {
            at,
            nodes: nodes.collect(),
            traffic,
            resources: BTreeMap::new(),
        }
    }

    /// Adds the CPU and memory of deployments. `owners` has the deployment of each replica.
    #[must_use]
    pub fn with_deployments<'a>(
        mut self,
        top: &Top,
        owners: impl Iterator<Item = (&'a ReplicaId, &'a DeploymentName)>,
    ) -> Self {
        let owners: BTreeMap<_, _> = owners.collect();
        let mut sums: BTreeMap<DeploymentName, [u64; 2]> = BTreeMap::new();
        for replica in &top.replicas {
            if let Some(&owner) = owners.get(&replica.id)
                && let Some(bytes) = replica.memory_bytes
            {
                let [cpu, memory] = sums.entry(owner.clone()).or_default();
                *cpu += replica.cpu_millis.unwrap_or_default();
                *memory += bytes;
            }
        }

        let mut largest = Vec::from_iter(sums);
        largest.sort_by_key(|(_, [_, memory])| Reverse(*memory));
        self.resources = largest.into_iter().take(MAX_DEPLOYMENTS).collect();
        self
    }
}

impl UsageHistory {
    /// Creates an empty history for a range, whose samples are at least `interval` apart.
    pub fn new(range: Duration, interval: Duration) -> Self {
        Self {
            step_seconds: (range.min(RETENTION) / MAX_POINTS).max(interval).as_secs(),
            ..Self::default()
        }
    }

    /// Adds the next sample, with the deployments that `rights` cover.
    pub fn add(&mut self, sample: StoredUsage, rights: &Rights) {
        let step = |at: Timestamp| at.0 / 1_000 / self.step_seconds.max(1);
        let mut point = self
            .samples
            .pop_if(|last| step(last.at) >= step(sample.at))
            .unwrap_or_default();
        point.at = point.at.max(sample.at);

        for (name, shares) in sample.nodes {
            let highest = point.nodes.entry(name).or_default();
            highest.cpu = highest.cpu.max(shares.cpu);
            highest.memory = highest.memory.max(shares.memory);
        }

        let visible = sample
            .traffic
            .iter()
            .filter(|(name, _)| rights.covers(name));
        let [requests, errors] =
            [0, 1].map(|column| visible.clone().map(|(_, rates)| rates[column]).sum::<u64>());
        point.requests_per_minute = point.requests_per_minute.max(requests);
        point.errors_per_minute = point.errors_per_minute.max(errors);

        for (name, [requests, errors]) in visible.filter(|(name, _)| !name.as_str().is_empty()) {
            let highest = point.deployments.entry(name.clone()).or_default();
            highest.requests_per_minute = highest.requests_per_minute.max(*requests);
            highest.errors_per_minute = highest.errors_per_minute.max(*errors);
        }
        for (name, [cpu, memory]) in sample.resources {
            if rights.covers(&name) {
                let highest = point.deployments.entry(name).or_default();
                highest.cpu_millis = highest.cpu_millis.max(Some(cpu));
                highest.memory_bytes = highest.memory_bytes.max(Some(memory));
            }
        }
        self.samples.push(point);
    }

    /// Drops the points before `start`.
    pub fn begin_at(&mut self, start: Timestamp) {
        self.samples.retain(|point| point.at >= start);
    }
}

/// Returns the numbers of the hours that have the samples of the last `range`.
pub fn hours(range: Duration, now: Timestamp) -> RangeInclusive<u64> {
    (now - range.min(RETENTION)).0 / HOUR_MILLIS..=now.0 / HOUR_MILLIS
}

/// Returns true if the nodes keep samples.
pub fn is_recorded(state: &ClusterState) -> bool {
    state.keeps_usage
}

/// Returns the command that makes the nodes keep samples, or remove them.
pub fn set_recorded(is_on: bool) -> Command {
    Command::KeepHistory(is_on)
}
