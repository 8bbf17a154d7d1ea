//! Converts the engine's reports into `jaco_core` types.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use bollard::Docker;
use bollard::models::{
    ContainerInspectResponse, ContainerState, ContainerStateStatusEnum, ContainerSummary,
    HealthConfig, HealthStatusEnum, SystemInfo,
};
use bollard::query_parameters::{InspectContainerOptions, TopOptions};
use futures::{StreamExt, TryStreamExt, stream};
use jaco_core::cluster::node::Engine as EngineFacts;
use jaco_core::id::{ClusterId, ReplicaId};
use jaco_core::manifest::spec::Resources;
use jaco_core::node::containers::labels::{
    CLUSTER_LABEL, ContainerRole, GENERATION_LABEL, REPLICA_LABEL, SPEC_HASH_LABEL,
};
use jaco_core::node::containers::paused_checks::health_after_timeout;
use jaco_core::ports::container_runtime::{ContainerStatus, HealthStatus, ObservedContainer};
use jaco_core::time::Timestamp;

use super::engine::{DockerEngine, SHORT_TIMEOUT, no_answer};
use super::error::DockerFailure;
use super::inspections::InspectionCache;
use super::roles;

/// Default value of a health check's `retries`.
const DEFAULT_RETRIES: i64 = 3;
/// The start of the output of a health check that the engine was too slow to start.
const CHECK_NOT_STARTED: &str = "timed out starting health check";
/// The same for a check that took too long. Engine 20.10 also uses it if the check never started.
const CHECK_TIMED_OUT: &str = "Health check exceeded timeout";
/// Time in which a working containerd lists the processes of a container.
const PROCESS_LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// Time for which an engine that answers a ping is assumed to be unchanged. The engine starts four
/// programs to describe itself.
const DESCRIPTION_TTL: Duration = Duration::from_secs(30);

/// Time after which the last observation of a running container replaces its inspection.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of concurrent container inspections.
const MAX_INSPECTIONS: usize = 8;

/// Labels in the form that bollard uses.
pub(super) type Labels = HashMap<String, String>;

/// Returns the engine's version, architecture and capacity.
pub(super) async fn describe(engine: &DockerEngine) -> Result<EngineFacts, DockerFailure> {
    let client = engine.client().await?;
    let known = client.described.lock().clone();
    if let Some((_, facts)) = known.filter(|(at, _)| at.elapsed() < DESCRIPTION_TTL) {
        engine.within(SHORT_TIMEOUT, client.docker.ping()).await?;
        return Ok(facts);
    }
    let (version, info) = tokio::join!(
        engine.within(SHORT_TIMEOUT, client.docker.version()),
        engine.within(SHORT_TIMEOUT, client.docker.info()),
    );
    let (version, info) = (version?, readable(info)?);
    let cpus = info.ncpu.and_then(|cpus| u64::try_from(cpus).ok());
    let memory = info.mem_total.and_then(|bytes| u64::try_from(bytes).ok());
    let facts = EngineFacts {
        version: version.version.unwrap_or_default(),
        api_version: client.version.to_string(),
        arch: arch(&version.arch.or(info.architecture).unwrap_or_default()),
        capacity: Resources {
            cpu_millis: cpus.unwrap_or_default() * 1000,
            memory_bytes: memory.unwrap_or_default(),
        },
    };
    *client.described.lock() = Some((Instant::now(), facts.clone()));
    Ok(facts)
}

/// Tolerates engine info that cannot be parsed. The engine's capacity is then reported as zero.
fn readable(info: Result<SystemInfo, DockerFailure>) -> Result<SystemInfo, DockerFailure> {
    match info {
        Err(DockerFailure::Unreadable(reason)) => {
            tracing::warn!(reason, "failed to parse system info from Docker");
            Ok(SystemInfo::default())
        }
        other => other,
    }
}

/// Lists the containers of the cluster's replicas, in any state.
pub(super) async fn list(
    engine: &DockerEngine,
    cluster: &ClusterId,
) -> Result<Vec<ContainerSummary>, DockerFailure> {
    let label = format!("{CLUSTER_LABEL}={cluster}");

    roles::list(engine, ContainerRole::Replica, &[("label", &label)]).await
}

/// Inspects the containers of all replicas, and sorts them by replica.
pub(super) async fn observe(
    engine: &DockerEngine,
    cluster: &ClusterId,
    cache: &InspectionCache,
) -> Result<Vec<ObservedContainer>, DockerFailure> {
    let docker = engine.client().await?.docker;
    let list = list(engine, cluster).await?;
    cache.expire(Instant::now());
    let inspections = list
        .into_iter()
        .map(|summary| inspect(engine, &docker, cache, summary));
    let mut seen: Vec<_> = stream::iter(inspections)
        .buffer_unordered(MAX_INSPECTIONS)
        .try_filter_map(async |container| Ok(container))
        .try_collect()
        .await?;
    seen.sort_by(|a, b| (&a.replica, &a.id).cmp(&(&b.replica, &b.id)));

    cache.remember(&seen);
    Ok(seen)
}

/// Inspects a listed container. Returns `None` if it has been removed since the listing.
async fn inspect(
    engine: &DockerEngine,
    docker: &Docker,
    cache: &InspectionCache,
    summary: ContainerSummary,
) -> Result<Option<ObservedContainer>, DockerFailure> {
    let id = summary.id.clone().unwrap_or_default();
    let is_running = is_listed_as(&summary, ContainerStateStatusEnum::RUNNING);
    if is_running && let Some(seen) = cache.get(&id) {
        return Ok(Some(seen));
    }
    let (began, paused) = (cache.begin(&id), ContainerStateStatusEnum::PAUSED);
    // An engine that is only slow gets the full time in the observation after its late answer.
    let is_known = is_running && cache.last_seen_running(&id).is_some() && !cache.is_awaited(&id);
    let limit = if is_known {
        BRIEF_TIMEOUT
    } else {
        SHORT_TIMEOUT
    };

    match inspect_unless_hung(engine, docker, cache, &id, limit).await {
        Ok(container) => {
            let has_timed_out = has_check_timed_out(&container);
            let mut seen = observed(container);
            if has_timed_out && seen.health == Some(HealthStatus::Unhealthy) {
                seen.health = judge_timeout(docker, cache, &id).await;
            }

            cache.finish(began, &seen);
            Ok(Some(seen))
        }
        Err(failure) if failure.is_not_found() => Ok(None),
        // One unparsable container from a newer engine must not hide all the others.
        Err(DockerFailure::Unreadable(reason)) => Ok(Some(from_summary(summary, reason))),
        // An engine that hangs on a paused container still lists it.
        Err(DockerFailure::Unreachable(reason)) if is_listed_as(&summary, paused) => {
            Ok(Some(from_summary(summary, reason)))
        }
        // One container that hangs must not keep the node from restarting the others.
        Err(failure @ DockerFailure::Unreachable(_)) if is_running => {
            cache.last_seen_running(&id).map(Some).ok_or(failure)
        }
        Err(failure) => Err(failure),
    }
}

/// Inspects a container. After a timeout, fails at once until the engine responds for it again.
async fn inspect_unless_hung(
    engine: &DockerEngine,
    docker: &Docker,
    cache: &InspectionCache,
    id: &str,
    limit: Duration,
) -> Result<ContainerInspectResponse, DockerFailure> {
    if cache.is_hung(id) {
        return Err(no_answer(limit));
    }

    let began = tokio::time::Instant::now();
    let inspection = docker.inspect_container(id, None::<InspectContainerOptions>);
    let outcome = engine.within(limit, inspection).await;

    if matches!(outcome, Err(DockerFailure::Unreachable(_))) && began.elapsed() >= limit {
        let docker = docker.clone();
        let container = id.to_owned();
        cache.watch_hung(id, async move {
            let inspection = docker.inspect_container(&container, None::<InspectContainerOptions>);
            drop(inspection.await);
        });
    }
    outcome
}

fn has_check_timed_out(container: &ContainerInspectResponse) -> bool {
    let last_output = || {
        let health = container.state.as_ref()?.health.as_ref()?;
        health.log.as_ref()?.last()?.output.as_deref()
    };
    last_output().is_some_and(|output| output.starts_with(CHECK_TIMED_OUT))
}

/// Returns the health after a check has timed out. Calls containerd only if that is necessary.
async fn judge_timeout(docker: &Docker, cache: &InspectionCache, id: &str) -> Option<HealthStatus> {
    let before = cache.last_seen_running(id).and_then(|seen| seen.health);
    if let Some(health) = health_after_timeout(before, None) {
        return Some(health);
    }

    let listed = docker.top_processes(id, None::<TopOptions>);
    let answer = tokio::time::timeout(PROCESS_LIST_TIMEOUT, listed).await;
    health_after_timeout(before, Some(answer.is_ok()))
}

fn is_listed_as(summary: &ContainerSummary, status: ContainerStateStatusEnum) -> bool {
    let state = summary.state.as_ref();
    state.is_some_and(|state| state.as_ref() == status.as_ref())
}

/// Returns the TCP ports that a container exposes.
pub(super) async fn exposed_ports(
    engine: &DockerEngine,
    cache: &InspectionCache,
    id: &str,
) -> Result<BTreeSet<u16>, DockerFailure> {
    let docker = engine.client().await?.docker;
    let config = inspect_unless_hung(engine, &docker, cache, id, SHORT_TIMEOUT)
        .await?
        .config;
    let exposed = config.and_then(|it| it.exposed_ports).unwrap_or_default();
    let tcp = |port: &String| port.trim_end_matches("/tcp").parse().ok();
    Ok(exposed.iter().filter_map(tcp).collect())
}

/// Returns the container whose network a container shares.
pub(super) async fn network_owner(
    engine: &DockerEngine,
    cache: &InspectionCache,
    id: &str,
) -> Result<Option<String>, DockerFailure> {
    let docker = engine.client().await?.docker;
    let container = inspect_unless_hung(engine, &docker, cache, id, SHORT_TIMEOUT).await?;

    let mode = container.host_config.and_then(|config| config.network_mode);
    Ok(mode.and_then(|mode| mode.strip_prefix("container:").map(str::to_owned)))
}

fn observed(container: ContainerInspectResponse) -> ObservedContainer {
    let state = container.state.unwrap_or_default();
    let config = container.config.unwrap_or_default();
    let seen = from_state(
        container.id.unwrap_or_default(),
        &config.labels.unwrap_or_default(),
        &state,
    );
    let check = config.healthcheck.unwrap_or_default();
    ObservedContainer {
        health: seen.health.map(|health| corrected(health, &state, &check)),
        ..seen
    }
}

/// Corrects the engine's verdict, so that only `retries` consecutive failures count as unhealthy.
///
/// The engine also reports a container as unhealthy from its pause until the next successful check,
/// and counts the checks that it was too slow to start.
fn corrected(health: HealthStatus, state: &ContainerState, check: &HealthConfig) -> HealthStatus {
    let retries = check.retries.filter(|retries| *retries > 0);
    let retries = retries.unwrap_or(DEFAULT_RETRIES);
    let history = state.health.as_ref();
    let streak = history.and_then(|history| history.failing_streak);

    let results = history.and_then(|history| history.log.as_deref());
    let has_skipped_check = results
        .unwrap_or_default()
        .iter()
        .rev()
        .take(usize::try_from(retries).unwrap_or(usize::MAX))
        .filter_map(|result| result.output.as_deref())
        .any(|output| output.starts_with(CHECK_NOT_STARTED));

    if health == HealthStatus::Unhealthy && (streak < Some(retries) || has_skipped_check) {
        return HealthStatus::Unchecked;
    }
    health
}

fn from_summary(summary: ContainerSummary, reason: String) -> ObservedContainer {
    let status = summary.state.and_then(|state| state.as_ref().parse().ok());
    let state = ContainerState {
        status,
        error: Some(reason),
        ..Default::default()
    };
    from_state(
        summary.id.unwrap_or_default(),
        &summary.labels.unwrap_or_default(),
        &state,
    )
}

fn from_state(id: String, labels: &Labels, state: &ContainerState) -> ObservedContainer {
    let text = |key: &str| labels.get(key).cloned().unwrap_or_default();
    // The engine represents "never" as year 1, which predates the epoch and parses as `None`.
    let parse_time = |text: &Option<String>| text.as_deref().and_then(Timestamp::parse);
    let (status, started_at) = (status(state), parse_time(&state.started_at));
    ObservedContainer {
        id,
        replica: ReplicaId::from(text(REPLICA_LABEL)),
        spec_hash: text(SPEC_HASH_LABEL),
        generation: text(GENERATION_LABEL).parse().unwrap_or_default(),
        status,
        health: state
            .health
            .as_ref()
            .and_then(|health| health.status)
            .and_then(health),
        started_at,
        finished_at: parse_time(&state.finished_at).map(|end| in_order(status, started_at, end)),
        exit_code: state.exit_code.unwrap_or_default(),
        oom_killed: state.oom_killed.unwrap_or_default(),
        error: state.error.clone().unwrap_or_default(),
    }
}

/// Clamps the end of a container's last run to its start. Different processes record the two times,
/// so a short run can appear to end before it began.
fn in_order(status: ContainerStatus, start: Option<Timestamp>, end: Timestamp) -> Timestamp {
    match status {
        ContainerStatus::Exited | ContainerStatus::Dead => start.map_or(end, |at| at.max(end)),
        _ => end,
    }
}

fn status(state: &ContainerState) -> ContainerStatus {
    use ContainerStateStatusEnum as Engine;
    match state.status {
        Some(Engine::CREATED) => ContainerStatus::Created,
        Some(Engine::RUNNING | Engine::STOPPING) => ContainerStatus::Running,
        Some(Engine::PAUSED) => ContainerStatus::Paused,
        Some(Engine::RESTARTING) => ContainerStatus::Restarting,
        Some(Engine::REMOVING) => ContainerStatus::Removing,
        Some(Engine::EXITED | Engine::STOPPED) => ContainerStatus::Exited,
        Some(Engine::DEAD) => ContainerStatus::Dead,
        None | Some(Engine::EMPTY) if state.running == Some(true) => ContainerStatus::Running,
        None | Some(Engine::EMPTY) => ContainerStatus::Exited,
    }
}

fn health(status: HealthStatusEnum) -> Option<HealthStatus> {
    match status {
        HealthStatusEnum::STARTING => Some(HealthStatus::Starting),
        HealthStatusEnum::HEALTHY => Some(HealthStatus::Healthy),
        HealthStatusEnum::UNHEALTHY => Some(HealthStatus::Unhealthy),
        HealthStatusEnum::EMPTY | HealthStatusEnum::NONE => None,
    }
}

/// Converts an architecture name to the spelling that images use.
fn arch(engine: &str) -> String {
    match engine {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
    .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(json: &str) -> ContainerState {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn unstarted_container_has_no_timestamps() {
        let state = state(
            r#"{"Status": "created", "StartedAt": "0001-01-01T00:00:00Z",
                "FinishedAt": "0001-01-01T00:00:00Z", "ExitCode": 127, "Error": "no such file"}"#,
        );
        let seen = from_state("c1".to_owned(), &Labels::new(), &state);
        assert_eq!(seen.status, ContainerStatus::Created);
        assert_eq!((seen.started_at, seen.finished_at), (None, None));
        assert_eq!(seen.error, "no such file");
        assert_eq!(seen.replica.as_str(), "");
    }

    #[test]
    fn finish_time_is_never_before_start_time() {
        let state = state(
            r#"{"Status": "exited", "StartedAt": "2026-01-02T03:04:05.2Z",
                "FinishedAt": "2026-01-02T03:04:05.1Z"}"#,
        );
        let seen = from_state("c1".to_owned(), &Labels::new(), &state);
        assert!(seen.started_at.is_some() && seen.finished_at == seen.started_at);
    }

    #[test]
    fn labels_times_and_health_are_converted() {
        let labels = [
            (REPLICA_LABEL, "shop-web-1"),
            (SPEC_HASH_LABEL, "ab"),
            (GENERATION_LABEL, "7"),
        ];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let state = state(
            r#"{"Status": "running", "StartedAt": "2026-01-02T03:04:05.678901234Z",
                "Health": {"Status": "unhealthy"}}"#,
        );
        let seen = from_state("c1".to_owned(), &Labels::from(labels), &state);
        assert_eq!(seen.replica.as_str(), "shop-web-1");
        assert_eq!((seen.spec_hash.as_str(), seen.generation), ("ab", 7));
        assert_eq!(seen.health, Some(HealthStatus::Unhealthy));
        assert_eq!(
            seen.started_at,
            Timestamp::parse("2026-01-02T03:04:05.678Z")
        );
    }

    #[test]
    fn pause_does_not_make_container_unhealthy() {
        let health = |streak: i64, retries: Option<i64>| {
            let json = format!(
                r#"{{"Id": "c1",
                    "Config": {{"Healthcheck": {{"Retries": {}}}}},
                    "State": {{"Status": "running",
                        "Health": {{"Status": "unhealthy", "FailingStreak": {streak}}}}}}}"#,
                retries.map_or("null".to_owned(), |retries| retries.to_string())
            );
            observed(serde_json::from_str(&json).unwrap()).health
        };
        assert_eq!(health(0, Some(1)), Some(HealthStatus::Unchecked));
        assert_eq!(health(1, Some(1)), Some(HealthStatus::Unhealthy));
        assert_eq!(health(2, None), Some(HealthStatus::Unchecked));
        assert_eq!(health(3, Some(0)), Some(HealthStatus::Unhealthy));
    }

    #[test]
    fn check_that_the_engine_did_not_start_is_no_failure() {
        let health = |outputs: [&str; 4]| {
            let log = outputs.map(|output| serde_json::json!({"Output": output}));
            let health = serde_json::json!({"Status": "unhealthy", "FailingStreak": 4, "Log": log});
            let container = serde_json::json!({"State": {"Status": "running", "Health": health}});
            observed(serde_json::from_value(container).unwrap()).health
        };
        let skipped = "timed out starting health check for container c1";

        assert_eq!(
            health(["no", "no", skipped, "no"]),
            Some(HealthStatus::Unchecked)
        );
        assert_eq!(
            health([skipped, "no", "no", "no"]),
            Some(HealthStatus::Unhealthy)
        );
    }

    #[test]
    fn architecture_uses_image_spelling() {
        assert_eq!(arch("x86_64"), "amd64");
        assert_eq!(arch("aarch64"), "arm64");
        assert_eq!(arch("riscv64"), "riscv64");
    }
}
