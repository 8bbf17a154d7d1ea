//! Reads a container's CPU and memory usage from the engine's cgroup statistics.

use bollard::models::ContainerStatsResponse;
use bollard::query_parameters::StatsOptionsBuilder;
use futures::StreamExt;
use jaco_core::node::health::usage::Counters;

use super::engine::{DockerEngine, SHORT_TIMEOUT};
use super::error::DockerFailure;

/// Returns the current counters of a running container.
pub(super) async fn usage(engine: &DockerEngine, id: &str) -> Result<Counters, DockerFailure> {
    let docker = engine.client().await?.docker;
    // One sample is enough, because the caller computes the difference between two.
    let once = StatsOptionsBuilder::default()
        .stream(false)
        .one_shot(true)
        .build();
    let mut readings = Box::pin(docker.stats(id, Some(once)));
    let reading = async { readings.next().await.transpose() };
    let reading = engine.within(SHORT_TIMEOUT, reading).await?;
    let counters = reading.as_ref().and_then(counters);
    counters.ok_or_else(|| DockerFailure::Unreadable(format!("container {id} is not running")))
}

/// Extracts the counters, or returns `None` if the container is not running. Reclaimable page cache
/// does not count as used memory; cgroup v1 and v2 name it differently.
fn counters(reading: &ContainerStatsResponse) -> Option<Counters> {
    let cpu = reading.cpu_stats.as_ref()?.cpu_usage.as_ref()?;
    let memory = reading.memory_stats.as_ref()?;
    let parts = memory.stats.as_ref();
    let part = |name: &str| parts.and_then(|parts| parts.get(name)).copied();
    let cache = part("total_inactive_file").or_else(|| part("inactive_file"));
    Some(Counters {
        cpu_micros: cpu.total_usage? / 1_000,
        memory_bytes: memory.usage?.saturating_sub(cache.unwrap_or(0)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Option<Counters> {
        counters(&serde_json::from_str(json).unwrap())
    }

    #[test]
    fn parses_cgroup_v1_and_v2_stats() {
        let used = Some(Counters {
            cpu_micros: 1_500,
            memory_bytes: 3_800,
        });
        let v1 = r#"{"cpu_stats": {"cpu_usage": {"total_usage": 1500999}}, "memory_stats":
            {"usage": 5000, "stats": {"inactive_file": 1, "total_inactive_file": 1200}}}"#;
        assert_eq!(read(v1), used);
        let v2 = r#"{"cpu_stats": {"cpu_usage": {"total_usage": 1500999}}, "memory_stats":
            {"usage": 5000, "stats": {"inactive_file": 1200}}}"#;
        assert_eq!(read(v2), used);
    }

    #[test]
    fn stopped_container_has_no_counters() {
        let stopped = r#"{"cpu_stats": {"cpu_usage": {"total_usage": 0}}, "memory_stats": {}}"#;
        assert_eq!(read(stopped), None);
    }
}
