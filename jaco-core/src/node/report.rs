//! What a node reports about its replicas: one observation for each, from the engine's view and the
//! node's own work in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::containers::Desired;
use super::gates;
use super::health::{self, Probes};
use super::intervals::RESYNC_INTERVAL;
use super::pulls::{PullFailure, PullFailures};
use super::replacement;
use crate::cluster::command::Observed;
use crate::cluster::deployment::{
    AWAITED_VOLUME, Cause, Observation, Phase, Replacement, Replica, ReplicaState,
};
use crate::error::ErrorCode;
use crate::id::ReplicaId;
use crate::manifest::spec::{RestartCondition, ServiceKind, ServiceSpec};
use crate::ports::container_runtime::{
    ContainerStatus, ObservedContainer, PullProgress, RuntimeError,
};
use crate::time::Timestamp;

/// What the node is doing for a replica right now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// Fetching its image.
    Pulling(PullProgress),
    /// Making and starting its container.
    Starting,
    /// Waiting until this volume has been filled.
    AwaitingVolume(String),
    /// Stopping and removing its container.
    Removing,
}

/// Everything besides the state that an observation is made from.
#[derive(Clone, Debug, Default)]
pub struct LocalReportInputs {
    /// Containers by replica.
    pub containers: BTreeMap<ReplicaId, ObservedContainer>,
    /// Work in progress.
    pub work: BTreeMap<ReplicaId, Work>,
    /// Probes by container id.
    pub probes: BTreeMap<String, Probes>,
    /// Pulls that failed.
    pub pulls: PullFailures,
    /// Replicas that are paused while a volume of theirs is copied.
    pub paused: BTreeSet<ReplicaId>,
    /// The last start of each replica that the engine refused.
    pub refused: BTreeMap<ReplicaId, StartRefusal>,
    /// Images that were fetched ahead, each with the newest revision that it was fetched for.
    pub fetched: BTreeMap<String, u64>,
    /// Since when no event of the engine was missed; none while it does not answer.
    pub watched_since: Option<Timestamp>,
    /// Paths of unnamed volumes by replica.
    pub unnamed: BTreeMap<ReplicaId, BTreeSet<String>>,
}

/// The former name of [`LocalReportInputs`].
pub use LocalReportInputs as Local;

/// A start that the engine refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartRefusal {
    /// One of a deployment that was deleted and comes again has the name and the generation of
    /// the one before it.
    placed_at: Timestamp,
    generation: u64,
    error: RuntimeError,
}

/// The former name of [`StartRefusal`].
pub use StartRefusal as Refusal;

impl LocalReportInputs {
    /// Remembers that the engine refused a replica's start.
    pub fn note_refusal(&mut self, replica: &Replica, error: RuntimeError) {
        let refusal = StartRefusal {
            placed_at: replica.placed_at,
            generation: replica.generation,
            error,
        };
        self.refused.insert(replica.id.clone(), refusal);
    }

    /// True if an image was fetched for this revision or a later one.
    fn has_fetched(&self, image: &str, revision: u64) -> bool {
        self.fetched
            .get(image)
            .is_some_and(|newest| *newest >= revision)
    }

    /// Why the engine refused this very container.
    fn refusal(&self, replica: &Replica) -> Option<&RuntimeError> {
        let refusal = self.refused.get(&replica.id)?;
        let same =
            (refusal.placed_at, refusal.generation) == (replica.placed_at, replica.generation);
        same.then_some(&refusal.error)
    }
}

/// The observations that differ from what the state holds.
pub fn changes(
    desired: &BTreeMap<ReplicaId, Desired>,
    local: &LocalReportInputs,
    now: Timestamp,
) -> Vec<Observed> {
    let changed = desired.values().filter_map(|wanted| {
        let mut observation = observe(wanted, local, now)?;
        let volumes = local.unnamed.get(&wanted.replica.id);
        observation.volumes = volumes.cloned().unwrap_or_default();
        observation.replacement = replacement(wanted, local, now);
        (observation != wanted.replica.observed).then(|| Observed {
            deployment: wanted.replica.deployment.clone(),
            replica: wanted.replica.id.clone(),
            observation,
            last_lines: Vec::new(),
        })
    });
    changed.collect()
}

/// Repeats the reports on replicas with unnamed volumes. A new leader needs them if it ran an older
/// version before, which ignored them.
pub fn repeated(desired: &BTreeMap<ReplicaId, Desired>) -> Vec<Observed> {
    let kept = desired
        .values()
        .filter(|wanted| !wanted.replica.observed.volumes.is_empty());
    let repeated = kept.map(|wanted| Observed {
        deployment: wanted.replica.deployment.clone(),
        replica: wanted.replica.id.clone(),
        observation: wanted.replica.observed.clone(),
        last_lines: Vec::new(),
    });
    repeated.collect()
}

/// The state of the image of a replica's replacement.
fn replacement(wanted: &Desired, local: &LocalReportInputs, now: Timestamp) -> Option<Replacement> {
    let next = replacement::next(&wanted.deployment, &wanted.replica)?;
    let (image, revision) = (next.container.reference(), wanted.deployment.current);
    let failure = local.pulls.held(&image, revision, now);
    Some(Replacement {
        spec_hash: next.spec_hash.clone(),
        is_here: local.has_fetched(&image, revision),
        failure: failure.map(|failure| pull_failed(&next.container.image, failure)),
    })
}

/// True when the end of a container's log belongs to this change: it has just failed, and may be
/// removed with its log at any time.
pub fn has_failed(desired: &BTreeMap<ReplicaId, Desired>, seen: &Observed) -> bool {
    let is_service = |it: &Desired| !it.replica.service.is_one_off();
    let failed = matches!(
        seen.observation.state,
        ReplicaState::Failed | ReplicaState::Degraded
    );
    failed
        && seen.observation.container_id.is_some()
        && desired.get(&seen.replica).is_some_and(is_service)
}

/// The report on a container that is about to be removed because the cluster went back from its
/// revision, if it neither failed nor became healthy. The end of its log belongs to it.
pub fn never_healthy(wanted: &Desired) -> Option<Observed> {
    let replica = &wanted.replica;
    let ran = matches!(
        replica.observed.state,
        ReplicaState::Starting | ReplicaState::Running
    );
    let is_due = replica.phase == Phase::Stopping
        && ran
        && !replica.is_well()
        && wanted.deployment.has_failed(replica.revision);
    is_due.then(|| Observed {
        deployment: replica.deployment.clone(),
        replica: replica.id.clone(),
        observation: replica.observed.clone(),
        last_lines: Vec::new(),
    })
}

/// What the node sees of one replica; `None` when there is nothing new to say.
fn observe(wanted: &Desired, local: &LocalReportInputs, now: Timestamp) -> Option<Observation> {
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
        Some(Work::Pulling(progress)) => {
            return Some(plain(
                replica,
                ReplicaState::Pulling,
                pulling(progress),
                now,
            ));
        }
        Some(Work::Starting) => return Some(plain(replica, ReplicaState::Starting, None, now)),
        Some(Work::AwaitingVolume(volume)) => {
            let cause = Some(awaited_volume(volume));
            return Some(plain(replica, ReplicaState::Pending, cause, now));
        }
        Some(Work::Removing) => return None,
        None => {}
    }
    let service = wanted.service()?;
    if let Some(container) = container {
        if container.status == ContainerStatus::Paused && local.paused.contains(&replica.id) {
            return None;
        }
        let ours = container.generation == replica.generation
            && container.spec_hash == replica.spec_hash.as_str();
        let ports = health::probed_ports(wanted.deployment.spec_of(replica), replica);
        let none = Probes::new();
        let probes = local.probes.get(&container.id).unwrap_or(&none);
        let seen =
            ours.then(|| health::assess(replica, service, container, &ports, probes, now))?;
        if seen.state == ReplicaState::Completed && is_lasting(service) {
            // Nothing is known of how it ended until the engine is watched.
            let watched_since = local.watched_since?;
            if container.finished_at < Some(watched_since) {
                return Some(ended_with_its_engine(seen));
            }
        }
        return Some(seen);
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

/// True for a service that may be a server although exit code 0 completes it.
fn is_lasting(service: &ServiceSpec) -> bool {
    service.kind == ServiceKind::Service && service.restart.condition == RestartCondition::OnFailure
}

/// A server that was stopped by a reboot or by a restart of its engine may have exit code 0 too.
/// Whatever the node did not see end is started again.
fn ended_with_its_engine(seen: Observation) -> Observation {
    let cause = Cause {
        code: Some(ErrorCode::ContainerExited),
        message: "the container ended with its engine or its host".to_owned(),
        details: BTreeMap::new(),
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
        message: format!("waits until volume {volume} has been filled"),
        details: BTreeMap::from([(AWAITED_VOLUME.to_owned(), volume.to_owned())]),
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
    })
}

fn refused(error: &RuntimeError) -> Cause {
    Cause {
        code: Some(error.code()),
        message: error.to_string(),
        details: BTreeMap::from([("reason".to_owned(), error.to_string())]),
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
    }
}

fn gated(wanted: &Desired) -> Option<Cause> {
    let gates = gates::gates(&wanted.deployment, &wanted.replica);
    let closed: Vec<String> = gates
        .iter()
        .filter(|gate| !gate.satisfied)
        .map(|gate| format!("\"{}\" ({})", gate.service, gate.state))
        .collect();
    (!closed.is_empty()).then(|| Cause {
        code: None,
        message: format!("waits for {}", closed.join(", ")),
        details: BTreeMap::new(),
    })
}

/// Images to fetch for replicas that are to replace those of this node, each with the service that
/// needs it and the revision. Those that failed are left out until they are due.
pub fn to_fetch<'a>(
    desired: &'a BTreeMap<ReplicaId, Desired>,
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

/// How long the node waits before it checks its containers again, if nothing wakes it.
pub fn next_check(
    desired: &BTreeMap<ReplicaId, Desired>,
    local: &LocalReportInputs,
    now: Timestamp,
) -> Duration {
    let starts = |wanted: &Desired| wanted.replica.state() == ReplicaState::Starting;
    if !local.work.is_empty() || desired.values().any(starts) {
        return health::PROBE_INTERVAL;
    }
    // Of an image that nobody waits for any more, an old failure wakes nobody.
    let held = |wanted: &Desired| {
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
    let retry = retry.map(|at| at.since(now).max(health::PROBE_INTERVAL));
    let silent = |wanted: &Desired| !wanted.replica.observed.silent_ports().is_empty();
    let silent = desired.values().any(silent);
    let ask_again = silent.then_some(health::SILENT_PORT_PROBE_INTERVAL);
    let due = retry.into_iter().chain(ask_again);
    due.fold(RESYNC_INTERVAL, Duration::min)
}

/// True when nothing local holds a start back: no failed pull that still waits, and no refusal
/// of this very generation, which only the scheduler may try again.
pub fn may_start(wanted: &Desired, local: &LocalReportInputs, now: Timestamp) -> bool {
    let replica = &wanted.replica;
    if local.refusal(replica).is_some() {
        return false;
    }
    let image = wanted
        .service()
        .map(|service| service.container.reference());
    image.is_some_and(|image| local.pulls.held(&image, replica.revision, now).is_none())
}
