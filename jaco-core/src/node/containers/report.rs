//! Builds a node's observations of its replicas from Docker's state and the work in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::early_check::{self, EarlyCheck};
use super::pulls::{PullFailure, PullFailures};
use super::readiness::{self, Probes};
use super::{DesiredReplica, gates, replacement};
use crate::cluster::command::Observed;
use crate::cluster::deployment::{
    AWAITED_VOLUME, Cause, CauseKind, Observation, Phase, Replacement, Replica, ReplicaState,
};
use crate::cluster::engine::{ContainerStatus, ObservedContainer, PullProgress, RuntimeError};
use crate::error::ErrorCode;
use crate::id::{HookKind, ReplicaId};
use crate::manifest::spec::{RestartCondition, ServiceKind, ServiceSpec};
use crate::node::health::intervals::RESYNC_INTERVAL;
use crate::time::Timestamp;

/// The number of consecutive starts without Docker's response that count as one failure.
const MAX_UNANSWERED_STARTS: u32 = 3;

/// The time for which `verify` may run by default. A version that hangs serves until then.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(120);

/// The operation that the node is currently performing for a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaActivity {
    /// Pulling the replica's image.
    Pulling(PullProgress),
    /// Creating and starting the replica's container.
    Starting,
    /// Waiting until this volume has been restored.
    AwaitingVolume(String),
    /// Stopping and removing the replica's container.
    Removing,
}

/// The node-local inputs for building observations.
#[derive(Clone, Debug, Default)]
pub struct LocalReportInputs {
    /// The observed containers, by replica.
    pub containers: BTreeMap<ReplicaId, ObservedContainer>,
    /// The operations in progress, by replica.
    pub work: BTreeMap<ReplicaId, ReplicaActivity>,
    /// The port probe results, by container id.
    pub probes: BTreeMap<String, Probes>,
    /// The health checks that were run ahead of Docker's, by container id.
    pub early_checks: BTreeMap<String, EarlyCheck>,
    /// The failed image pulls.
    pub pulls: PullFailures,
    /// Replicas that are paused while one of their volumes is copied.
    pub paused: BTreeSet<ReplicaId>,
    /// The last start of each replica that Docker rejected.
    pub refused: BTreeMap<ReplicaId, StartRefusal>,
    /// Pre-pulled images, each with the newest revision that it was pulled for.
    pub fetched: BTreeMap<String, u64>,
    /// The time since which no Docker event has been missed, or `None` while Docker is unreachable.
    pub watched_since: Option<Timestamp>,
    /// The mount paths of anonymous volumes, by replica.
    pub unnamed: BTreeMap<ReplicaId, BTreeSet<String>>,
}

/// A container start that Docker rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartRefusal {
    /// Distinguishes replicas of a deleted and re-created deployment, which reuse ids and
    /// generations.
    placed_at: Timestamp,
    generation: u64,
    error: RuntimeError,
    /// The number of consecutive starts of this generation that have failed.
    attempts: u32,
}

impl LocalReportInputs {
    /// Records that Docker rejected a replica's start, or did not respond to it.
    pub fn note_refusal(&mut self, replica: &Replica, error: RuntimeError) {
        let earlier = self.last_refusal(replica);
        let refusal = StartRefusal {
            placed_at: replica.placed_at,
            generation: replica.generation,
            error,
            attempts: earlier.map_or(1, |refusal| refusal.attempts.saturating_add(1)),
        };
        self.refused.insert(replica.id.clone(), refusal);
    }

    /// Returns true if an image was pulled for this revision or a later one.
    fn has_fetched(&self, image: &str, revision: u64) -> bool {
        self.fetched
            .get(image)
            .is_some_and(|newest| *newest >= revision)
    }

    /// Returns Docker's error if the replica has failed to start. A start without a response is
    /// repeated first, so that a slow engine does not use up the only run of a job.
    fn refusal(&self, replica: &Replica) -> Option<&RuntimeError> {
        let refusal = self.last_refusal(replica)?;
        let is_repeated = matches!(refusal.error, RuntimeError::Unreachable(_))
            && refusal.attempts < MAX_UNANSWERED_STARTS;

        (!is_repeated).then_some(&refusal.error)
    }

    /// Returns the last failed start of this placement and generation of the replica.
    fn last_refusal(&self, replica: &Replica) -> Option<&StartRefusal> {
        let refusal = self.refused.get(&replica.id)?;
        let same =
            (refusal.placed_at, refusal.generation) == (replica.placed_at, replica.generation);
        same.then_some(refusal)
    }
}

/// Returns the observations that differ from those in the state.
pub fn changes(
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    local: &LocalReportInputs,
    now: Timestamp,
) -> Vec<Observed> {
    changes_since_boot(desired, local, Timestamp::default(), now)
}

/// The same for a host that started at `booted_at`, which explains why older containers stopped.
pub fn changes_since_boot(
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    local: &LocalReportInputs,
    booted_at: Timestamp,
    now: Timestamp,
) -> Vec<Observed> {
    let changed = desired.values().filter_map(|wanted| {
        let mut observation = observe(wanted, local, now)?;
        super::run_timeouts::judge(wanted, &mut observation);
        let is_rebooted = is_stopped_by_boot(&wanted.replica, &observation, booted_at);
        if let Some(cause) = observation.cause.as_mut().filter(|_| is_rebooted) {
            cause.kind = Some(CauseKind::HostRestarted);
            "the container stopped because its host restarted".clone_into(&mut cause.message);
        }

        let volumes = local.unnamed.get(&wanted.replica.id);
        observation.volumes = volumes.cloned().unwrap_or_default();
        observation.replacement = replacement(wanted, local, now);
        (observation != wanted.replica.observed).then(|| Observed {
            deployment: wanted.replica.deployment.clone(),
            replica: wanted.replica.id.clone(),
            is_crash: !is_rebooted && is_crash(wanted, &observation),
            observation,
            last_lines: Vec::new(),
        })
    });
    changed.collect()
}

/// Returns true for a failed container of the host's previous run, unless it had failed by itself.
fn is_stopped_by_boot(replica: &Replica, seen: &Observation, booted_at: Timestamp) -> bool {
    let before = &replica.observed;
    let had_failed = before.state == ReplicaState::Failed && !before.is_stopped_by_boot();

    seen.state == ReplicaState::Failed
        && seen.started_at.is_some_and(|at| at < booted_at)
        && !had_failed
}

/// Returns true if a container that should run has exited or become unhealthy. The exit code of
/// `jaco run` is a result for its client, not a crash.
fn is_crash(wanted: &DesiredReplica, seen: &Observation) -> bool {
    let one_off = wanted.deployment.one_offs.get(&wanted.replica.service);
    matches!(seen.state, ReplicaState::Failed | ReplicaState::Degraded)
        && seen.container_id.is_some()
        && wanted.replica.phase == Phase::Active
        && one_off.is_none_or(|run| !run.is_manual())
}

/// Returns the current observations of replicas with anonymous volumes. A new leader needs them
/// again if it previously ran an older version, which ignored those volumes.
pub fn repeated(desired: &BTreeMap<ReplicaId, DesiredReplica>) -> Vec<Observed> {
    let kept = desired
        .values()
        .filter(|wanted| !wanted.replica.observed.volumes.is_empty());
    let repeated = kept.map(|wanted| Observed {
        deployment: wanted.replica.deployment.clone(),
        replica: wanted.replica.id.clone(),
        observation: wanted.replica.observed.clone(),
        last_lines: Vec::new(),
        is_crash: false,
    });
    repeated.collect()
}

/// Returns the state of the image for a replica's replacement.
fn replacement(
    wanted: &DesiredReplica,
    local: &LocalReportInputs,
    now: Timestamp,
) -> Option<Replacement> {
    let next = replacement::next(&wanted.deployment, &wanted.replica)?;
    let (image, revision) = (next.container.reference(), wanted.deployment.current);
    let failure = local.pulls.held(&image, revision, now);
    Some(Replacement {
        spec_hash: next.spec_hash.clone(),
        is_here: local.has_fetched(&image, revision),
        failure: failure.map(|failure| pull_failed(&next.container.image, failure)),
    })
}

/// Returns true if an observation should include the container's last log lines, because it has
/// just failed and may be removed at any time.
pub fn has_failed(desired: &BTreeMap<ReplicaId, DesiredReplica>, seen: &Observed) -> bool {
    let is_service = |it: &DesiredReplica| !it.replica.service.is_one_off();
    let failed = matches!(
        seen.observation.state,
        ReplicaState::Failed | ReplicaState::Degraded
    );
    failed
        && seen.observation.container_id.is_some()
        && desired.get(&seen.replica).is_some_and(is_service)
}

/// Returns an observation for a container that a rollback is about to remove before it failed or
/// became healthy, so that its last log lines can be attached.
pub fn never_healthy(wanted: &DesiredReplica) -> Option<Observed> {
    let replica = &wanted.replica;
    let ran = matches!(
        replica.observed.state,
        ReplicaState::Starting | ReplicaState::Running
    );
    let is_due = replica.phase == Phase::Stopping
        && ran
        && !replica.is_healthy()
        && wanted.deployment.has_failed(replica.revision);
    is_due.then(|| Observed {
        deployment: replica.deployment.clone(),
        replica: replica.id.clone(),
        observation: replica.observed.clone(),
        last_lines: Vec::new(),
        is_crash: false,
    })
}

/// Returns the node's observation of one replica, or `None` if there is nothing new to report.
fn observe(
    wanted: &DesiredReplica,
    local: &LocalReportInputs,
    now: Timestamp,
) -> Option<Observation> {
    let replica = &wanted.replica;
    let container = local.containers.get(&replica.id);
    let work = local.work.get(&replica.id);
    if replica.phase == Phase::Stopping {
        let gone = container.is_none() && work.is_none();
        return gone.then(|| plain(replica, ReplicaState::Stopped, None, now));
    }
    if replica.has_completed() || replica.has_ended() {
        return None;
    }
    match work {
        Some(ReplicaActivity::Pulling(progress)) => {
            return Some(plain(
                replica,
                ReplicaState::Pulling,
                pulling(progress),
                now,
            ));
        }
        Some(ReplicaActivity::Starting) => {
            return Some(plain(replica, ReplicaState::Starting, None, now));
        }
        Some(ReplicaActivity::AwaitingVolume(volume)) => {
            let cause = Some(awaited_volume(volume));
            return Some(plain(replica, ReplicaState::Pending, cause, now));
        }
        Some(ReplicaActivity::Removing) => return None,
        None => {}
    }
    let service = wanted.service()?;
    if let Some(container) = container {
        if container.status == ContainerStatus::Paused && local.paused.contains(&replica.id) {
            return None;
        }
        let ours = container.generation == replica.generation
            && container.spec_hash == replica.spec_hash.as_str();
        let ports = readiness::probed_ports(wanted.deployment.spec_of(replica), replica);
        let none = Probes::new();
        let probes = local.probes.get(&container.id).unwrap_or(&none);
        let promoted = early_check::promoted(container, local.early_checks.get(&container.id));
        let container = promoted.as_ref().unwrap_or(container);
        let seen =
            ours.then(|| readiness::assess(replica, service, container, &ports, probes, now))?;
        // The exit code of a container that a failed `post_start` has killed explains nothing.
        if seen.state == ReplicaState::Failed
            && let Some(error @ RuntimeError::Refused(_)) = local.refusal(replica)
        {
            let cause = Some(refused(error));
            return Some(Observation { cause, ..seen });
        }
        if seen.state == ReplicaState::Completed && may_be_long_running(service) {
            // How it exited is unknown until Docker's events are being watched.
            let watched_since = local.watched_since?;
            if container.finished_at < Some(watched_since) {
                return Some(exited_unobserved(seen));
            }
        }
        let is_overdue = verify_deadline(wanted, container).is_some_and(|at| at <= now);
        return Some(if is_overdue {
            timed_out(seen, now)
        } else {
            seen
        });
    }
    if wanted.has_used_its_attempt() {
        let cause = Cause::plain("its container was removed, so its outcome is unknown");
        return Some(plain(replica, ReplicaState::Failed, Some(cause), now));
    }
    if let Some(error) = local.refusal(replica) {
        return Some(plain(
            replica,
            ReplicaState::Failed,
            Some(refused(error)),
            now,
        ));
    }
    let container = &service.container;
    let held = local
        .pulls
        .held(&container.reference(), replica.revision, now);
    let cause = match held {
        Some(failure) => Some(pull_failed(&container.image, failure)),
        None => gated(wanted),
    };
    Some(plain(replica, ReplicaState::Pending, cause, now))
}

/// Returns the time at which a running `verify` has failed, unless `hook_timeout` sets that. The
/// node reports this like any other failure, so that the log needs no rule for it.
fn verify_deadline(wanted: &DesiredReplica, container: &ObservedContainer) -> Option<Timestamp> {
    let is_limited = wanted.replica.service.hook_kind() == Some(HookKind::Verify)
        && container.status == ContainerStatus::Running
        && wanted.deployment.hook_deadline(&wanted.replica).is_none();

    Some(container.started_at.filter(|_| is_limited)? + VERIFY_TIMEOUT)
}

fn timed_out(seen: Observation, now: Timestamp) -> Observation {
    let message = format!(
        "it did not end within {} s; `hook_timeout` in jaco.yaml sets another limit",
        VERIFY_TIMEOUT.as_secs()
    );

    Observation {
        state: ReplicaState::Failed,
        since: Some(now),
        cause: Some(Cause::plain(&message)),
        ..seen
    }
}

/// Returns true for a service that may be long-running even though exit code 0 completes it.
fn may_be_long_running(service: &ServiceSpec) -> bool {
    service.kind == ServiceKind::Service && service.restart.condition == RestartCondition::OnFailure
}

/// Marks a container that exited unobserved as failed, so that it is restarted. A server stopped by
/// a reboot or a Docker restart can also exit with code 0.
fn exited_unobserved(seen: Observation) -> Observation {
    let cause = Cause {
        code: Some(ErrorCode::ContainerExited),
        message: "the container stopped when Docker or the host shut down".to_owned(),
        details: BTreeMap::new(),
        kind: None,
    };
    Observation {
        state: ReplicaState::Failed,
        cause: Some(cause),
        ..seen
    }
}

fn plain(
    replica: &Replica,
    state: ReplicaState,
    cause: Option<Cause>,
    now: Timestamp,
) -> Observation {
    let before = &replica.observed;
    let same = before.state == state && before.generation == replica.generation;
    Observation {
        generation: replica.generation,
        state,
        container_id: None,
        started_at: None,
        since: if same { before.since } else { Some(now) },
        cause,
        ..Observation::default()
    }
}

fn awaited_volume(volume: &str) -> Cause {
    Cause {
        code: None,
        message: format!("waiting for volume {volume} to be restored"),
        details: BTreeMap::from([(AWAITED_VOLUME.to_owned(), volume.to_owned())]),
        kind: None,
    }
}

fn pulling(progress: &PullProgress) -> Option<Cause> {
    (progress.layers > 0).then(|| Cause {
        code: None,
        message: format!(
            "{} of {} layers, {} of {} bytes",
            progress.layers_done, progress.layers, progress.bytes_done, progress.bytes
        ),
        details: BTreeMap::new(),
        kind: None,
    })
}

fn refused(error: &RuntimeError) -> Cause {
    Cause {
        code: Some(error.code()),
        message: error.to_string(),
        details: BTreeMap::from([("reason".to_owned(), error.to_string())]),
        kind: None,
    }
}

fn pull_failed(image: &str, failure: &PullFailure) -> Cause {
    Cause {
        code: Some(ErrorCode::ImagePullFailed),
        message: format!(
            "pulling \"{image}\" failed (attempt {}): {}",
            failure.attempt, failure.reason
        ),
        details: BTreeMap::from([
            ("attempt".to_owned(), failure.attempt.to_string()),
            (
                "next_retry_at".to_owned(),
                failure.next_retry_at.to_string(),
            ),
            ("reason".to_owned(), failure.reason.clone()),
            ("revision".to_owned(), failure.revision.to_string()),
        ]),
        kind: None,
    }
}

fn gated(wanted: &DesiredReplica) -> Option<Cause> {
    let gates = gates::gates(&wanted.deployment, &wanted.replica);
    let closed: Vec<String> = gates
        .iter()
        .filter(|gate| !gate.satisfied)
        .map(|gate| format!("\"{}\" ({})", gate.service, gate.state))
        .collect();
    (!closed.is_empty()).then(|| Cause {
        code: None,
        message: format!("waiting for {}", closed.join(", ")),
        details: BTreeMap::new(),
        kind: None,
    })
}

/// Returns the images to pre-pull for replacements of this node's replicas, each with its service
/// and revision. Images that are backing off are omitted.
pub fn to_fetch<'a>(
    desired: &'a BTreeMap<ReplicaId, DesiredReplica>,
    local: &LocalReportInputs,
    now: Timestamp,
) -> BTreeMap<String, (&'a ServiceSpec, u64)> {
    let next = desired.values().filter_map(|wanted| {
        let service = replacement::next(&wanted.deployment, &wanted.replica)?;
        let (image, revision) = (service.container.reference(), wanted.deployment.current);
        let waits = local.pulls.held(&image, revision, now).is_some();
        let is_open = !waits && !local.has_fetched(&image, revision);
        is_open.then_some((image, (service, revision)))
    });
    next.collect()
}

/// Returns the time until the node should check its containers again, if no event arrives.
pub fn next_check(
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    local: &LocalReportInputs,
    now: Timestamp,
) -> Duration {
    let starts = |wanted: &DesiredReplica| wanted.replica.state() == ReplicaState::Starting;
    if !local.work.is_empty() || desired.values().any(starts) {
        return readiness::PROBE_INTERVAL;
    }
    // Ignore stale failures of images that no replica needs.
    let held = |wanted: &DesiredReplica| {
        let next = replacement::next(&wanted.deployment, &wanted.replica);
        let (service, revision) = match next {
            Some(next) => (next, wanted.deployment.current),
            None if wanted.replica.state() == ReplicaState::Pending => {
                (wanted.service()?, wanted.replica.revision)
            }
            None => return None,
        };
        let image = service.container.reference();
        let failure = local.pulls.held(&image, revision, now)?;
        Some(failure.next_retry_at)
    };
    let retry = desired.values().filter_map(held).min();
    let retry = retry.map(|at| at.since(now).max(readiness::PROBE_INTERVAL));
    let silent = |wanted: &DesiredReplica| !wanted.replica.observed.silent_ports().is_empty();
    let silent = desired.values().any(silent);
    let ask_again = silent.then_some(readiness::SILENT_PORT_PROBE_INTERVAL);
    let checks = desired.values().filter_map(|wanted| {
        let container = local.containers.get(&wanted.replica.id)?;
        let deadline = super::run_timeouts::deadline(wanted, container)
            .or_else(|| verify_deadline(wanted, container))?;
        (deadline > now).then(|| deadline.since(now))
    });
    let due = retry.into_iter().chain(ask_again).chain(checks);
    due.fold(RESYNC_INTERVAL, Duration::min)
}

/// Returns true if nothing local blocks a start: no pull is backing off, and Docker has not
/// rejected this generation, which only the scheduler can retry.
pub fn may_start(wanted: &DesiredReplica, local: &LocalReportInputs, now: Timestamp) -> bool {
    let replica = &wanted.replica;
    if local.refusal(replica).is_some() {
        return false;
    }
    let image = wanted
        .service()
        .map(|service| service.container.reference());
    image.is_some_and(|image| local.pulls.held(&image, replica.revision, now).is_none())
}
