//! Parses the kernel's CPU and memory counters, and builds a node's usage and traffic report.
//!
//! The parsers never panic, and return `None` for unexpected content
//! (`tests/cluster/usage_props.rs`).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::traffic::{Responses, Traffic};
use crate::cluster::usage::MeasuredUsage;
use crate::cluster::{ClusterState, Command};
use crate::id::{NodeName, ReplicaId};
use crate::ingress::view::failing_routes;
use crate::node::containers::DesiredReplica;
use crate::time::Timestamp;

pub use super::counters::Counters;

/// The length of a `/proc/stat` tick in microseconds. The kernel reports 100 per second on all
/// platforms.
const TICK_MICROS: u64 = 10_000;

/// Maximum number of routes in one report.
const MAX_ROUTES: usize = 200;

/// A reading of a node's counters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sample {
    pub at: Timestamp,
    pub host: Counters,
    /// The counters of each container by Docker id, so that a re-created one starts fresh.
    pub containers: BTreeMap<String, Counters>,
    /// The responses that the ingress has served since the daemon started, by route.
    pub routes: BTreeMap<String, Responses>,
}

/// Returns the ids of the containers to measure, which are those of serving replicas.
pub fn measured(desired: &BTreeMap<ReplicaId, DesiredReplica>) -> Vec<&str> {
    let serving = desired
        .values()
        .filter(|wanted| wanted.replica.is_serving());
    let ids = serving.filter_map(|wanted| wanted.replica.observed.container_id.as_deref());
    ids.collect()
}

/// Returns true if the next report must not wait for its time, because a route that has just
/// changed fails or has recovered. `routes` is a new reading of [`Sample::routes`].
pub fn is_urgent(
    state: &ClusterState,
    node: &NodeName,
    earlier: &Sample,
    routes: &BTreeMap<String, Responses>,
    now: Timestamp,
) -> bool {
    let served = served(&earlier.routes, routes);

    !served.is_empty() && failing_routes::are_urgent(state, node, &served, earlier.at..now)
}

/// Builds the usage report for the time between two samples, or `None` if no time has passed.
pub fn report(
    node: &NodeName,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    [earlier, later]: [&Sample; 2],
    interval: Duration,
) -> Option<Command> {
    let passed = later.at.since(earlier.at);
    let used = later.host.since(&earlier.host, passed)?;
    let replicas = desired.values().filter_map(|wanted| {
        let replica = &wanted.replica;
        let id = replica.observed.container_id.as_ref()?;
        let (before, now) = (earlier.containers.get(id)?, later.containers.get(id)?);
        Some(MeasuredUsage {
            deployment: replica.deployment.clone(),
            replica: replica.id.clone(),
            used: now.since(before, passed)?,
        })
    });
    Some(Command::NodeUsage {
        node: node.clone(),
        used,
        interval,
        replicas: replicas.collect(),
        traffic: Traffic {
            span: passed,
            routes: served(&earlier.routes, &later.routes),
        },
    })
}

/// Returns the responses served between two samples. Only the busiest routes are included, since
/// every member stores the report.
fn served(
    earlier: &BTreeMap<String, Responses>,
    later: &BTreeMap<String, Responses>,
) -> BTreeMap<String, Responses> {
    let new = |(route, now): (&String, &Responses)| {
        let before = earlier.get(route).copied().unwrap_or_default();
        (route.clone(), now.since(&before))
    };
    let mut served: Vec<_> = later.iter().map(new).collect();
    served.retain(|(_, responses)| responses.count() > 0);
    served.sort_by_key(|(_, responses)| Reverse(responses.count()));
    served.truncate(MAX_ROUTES);
    served.into_iter().collect()
}

/// Parses the cgroup v2 files `cpu.stat`, `memory.current` and `memory.stat`.
pub fn cgroup_v2(cpu_stat: &str, memory_current: &str, memory_stat: &str) -> Option<Counters> {
    Some(Counters {
        cpu_micros: keyed(cpu_stat, "usage_usec")?,
        memory_bytes: without_cache(memory_current, memory_stat, "inactive_file")?,
    })
}

/// Parses the cgroup v1 files `cpuacct.usage`, `memory.usage_in_bytes` and `memory.stat`.
pub fn cgroup_v1(cpuacct: &str, memory_usage: &str, memory_stat: &str) -> Option<Counters> {
    let nanos: u64 = cpuacct.trim().parse().ok()?;
    Some(Counters {
        cpu_micros: nanos / 1000,
        memory_bytes: without_cache(memory_usage, memory_stat, "total_inactive_file")?,
    })
}

/// Parses the host's `/proc/stat` and `/proc/meminfo`.
pub fn proc(stat: &str, meminfo: &str) -> Option<Counters> {
    let total = keyed(meminfo, "MemTotal:")?;
    let available = keyed(meminfo, "MemAvailable:")?;
    Some(Counters {
        cpu_micros: busy_ticks(stat)?.checked_mul(TICK_MICROS)?,
        memory_bytes: total.checked_sub(available)?.checked_mul(1024)?,
    })
}

/// Sums user, nice, system, irq, softirq and steal time. Idle and iowait do not count, and guest
/// time is already included in user time.
fn busy_ticks(stat: &str) -> Option<u64> {
    let all = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let ticks: Vec<u64> = all
        .split_whitespace()
        .map_while(|field| field.parse().ok())
        .collect();
    let [user, nice, system, _idle, _iowait, irq, softirq, steal, ..] = ticks[..] else {
        return None;
    };
    [user, nice, system, irq, softirq, steal]
        .into_iter()
        .try_fold(0_u64, u64::checked_add)
}

/// Returns the memory usage minus the page cache that the kernel can reclaim.
fn without_cache(usage: &str, stat: &str, key: &str) -> Option<u64> {
    let usage: u64 = usage.trim().parse().ok()?;
    Some(usage.saturating_sub(keyed(stat, key)?))
}

/// Returns the first number on the line that starts with `key`.
fn keyed(text: &str, key: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        (words.next()? == key).then(|| words.next()?.parse().ok())?
    })
}
