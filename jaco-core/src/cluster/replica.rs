//! Replicas: where each should run, and what its node last reported.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::crash::ReplicaCrash;
use super::rows::rows;
use crate::error::ErrorCode;
use crate::id::{DeploymentName, NetworkName, NodeName, ReplicaId, ServiceName, SpecHash};
use crate::manifest::spec::{Resources, ServiceSpec};
use crate::time::Timestamp;

/// Run time after which a replica's count of consecutive failures is reset.
pub const RESET_FAILURES_AFTER: Duration = Duration::from_secs(10);

/// A replica: its placement, and the state that its node last reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// The replica id, which also names the container.
    pub id: ReplicaId,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    /// The number in its id, or 0 for a replica of a global service.
    pub number: u64,
    /// The node that runs it.
    pub node: NodeName,
    /// A revision in which the service has this replica's spec hash.
    pub revision: u64,
    /// The hash of the spec that its container must match.
    pub spec_hash: SpecHash,
    /// Incremented each time its container is replaced in place.
    pub generation: u64,
    /// Its address in each network.
    pub addresses: BTreeMap<NetworkName, Ipv4Addr>,
    /// The resources reserved for it on its node.
    pub reserved: Resources,
    /// Its desired life cycle phase.
    pub phase: Phase,
    /// The node on which a replacement should be placed, once it is chosen for a move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub move_to: Option<NodeName>,
    /// The node that this replica was relocated from because it failed only there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fled_from: Option<NodeName>,
    /// True if its container was created as a standby, whose command must not run on a primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub began_as_standby: bool,
    /// Its recent resource usage, averaged like that of its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Resources>,
    /// For each reason, the time of the last audit event about skipping its move.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub skips: BTreeMap<Skip, Timestamp>,
    pub placed_at: Timestamp,
    /// Counters of in-place restarts.
    pub restarts: Restarts,
    /// Its latest crashes, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crashes: Vec<ReplicaCrash>,
    /// The latest observation from its node.
    pub observed: Observation,
    /// The time of the last observed state change. Uses the leader's clock, since node clocks
    /// differ.
    #[serde(default)]
    pub seen_at: Timestamp,
}

rows!(Replica {
    values: [
        id,
        deployment,
        service,
        number,
        node,
        revision,
        spec_hash,
        generation,
        addresses,
        reserved,
        phase,
        move_to,
        fled_from,
        began_as_standby,
        usage,
        skips,
        placed_at,
        restarts,
        crashes,
        observed,
        seen_at
    ],
});

/// The desired life cycle phase of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The replica should run.
    Active,
    /// The replica still runs but receives no new traffic. It is stopped once every live node has
    /// published a state at least as new as `index` (the drain barrier).
    Draining { index: u64, since: Timestamp },
    /// The container should be stopped and removed, after which the record is dropped.
    Stopping,
}

/// The restart counters of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restarts {
    /// Failures since the replica last ran for ten seconds.
    pub consecutive: u32,
    /// The total number of restarts.
    pub total: u32,
    /// The time of the last restart.
    pub last_at: Option<Timestamp>,
}

/// A node's observation of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    /// The observed generation. An observation of an older one does not apply to the current
    /// container.
    pub generation: u64,
    pub state: ReplicaState,
    /// The Docker id of the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_id: Option<String>,
    /// The time at which the container started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// The time at which it entered `state`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The reason why it is in this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// True if the kernel has killed one of its processes for memory, and it has kept running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_oom_kill: bool,
    /// The mount paths of its anonymous volumes that outlive the container.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub volumes: BTreeSet<String>,
    /// The state of its replacement's image on this node. `None` if no replacement is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Replacement>,
}

/// The state of a replacement's image on the node of the replica that it replaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The spec hash of the replacement.
    pub spec_hash: SpecHash,
    /// True if the node has the image.
    pub is_here: bool,
    /// The reason why the last pull failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Cause>,
}

impl Observation {
    /// Returns true if the container is unhealthy and has not passed any check since its start.
    pub(crate) fn was_never_healthy(&self) -> bool {
        let cause = self.cause.as_ref();
        cause.is_some_and(|cause| cause.kind == Some(CauseKind::NeverHealthy))
    }

    /// Returns the routed and published ports that are known to have no listener.
    pub fn silent_ports(&self) -> BTreeSet<u16> {
        let cause = self.cause.as_ref();
        let cause = cause.filter(|cause| cause.code == Some(ErrorCode::PortNotListening));
        let ports = cause.and_then(|cause| cause.details.get(SILENT_PORTS));
        let ports = ports.into_iter().flat_map(|ports| ports.split(", "));
        ports.filter_map(|port| port.parse().ok()).collect()
    }

    /// Returns true if the container has stopped with its host, and not by itself.
    pub(crate) fn is_stopped_by_boot(&self) -> bool {
        let cause = self.cause.as_ref();
        cause.is_some_and(|cause| cause.kind == Some(CauseKind::HostRestarted))
    }

    /// Returns true if the replica is waiting for a volume to be restored.
    pub fn awaits_volume(&self) -> bool {
        let cause = self.cause.as_ref();
        cause.is_some_and(|cause| cause.details.contains_key(AWAITED_VOLUME))
    }
}

/// The key of the detail that names a volume being restored.
pub(crate) const AWAITED_VOLUME: &str = "awaited_volume";

/// The key of the `container_exited` detail that holds the exit code.
pub(crate) const EXIT_CODE: &str = "exit_code";

/// The key of the `port_not_listening` detail that lists the ports.
pub(crate) const SILENT_PORTS: &str = "ports";

/// The reason for a state, in the same shape as an error but with an optional code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<ErrorCode>,
    pub message: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<CauseKind>,
}

/// A cause that has no error code, and on which the scheduler acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CauseKind {
    /// The new version of a rollout answers with errors.
    FailedResponses,
    /// The container became unhealthy without ever being healthy.
    NeverHealthy,
    /// The container ran until its host went down.
    HostRestarted,
    /// A person has aborted the update.
    Aborted,
}

impl Cause {
    /// Names the service that has made a rollout fail, which may be another than the rollout's.
    #[must_use]
    pub(crate) fn blaming(mut self, service: &ServiceName) -> Self {
        self.details
            .insert("service".to_owned(), service.base().to_string());
        self
    }

    /// Returns the service of [`Self::blaming`].
    pub(crate) fn culprit(&self) -> Option<ServiceName> {
        self.details.get("service").map(ServiceName::new)
    }

    /// Creates a cause without a code or details.
    pub(crate) fn plain(message: impl Into<String>) -> Self {
        Self {
            code: None,
            message: message.into(),
            details: BTreeMap::new(),
            kind: None,
        }
    }
}

/// The observed state of a replica. See `docs/reference/states.md`.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    #[default]
    Pending,
    Pulling,
    Starting,
    Running,
    Degraded,
    Updating,
    Draining,
    Completed,
    Failed,
    Stopped,
}

impl ReplicaState {
    /// Returns the name in snake_case.
    pub fn as_str(self) -> &'static str {
        match self {
            ReplicaState::Pending => "pending",
            ReplicaState::Pulling => "pulling",
            ReplicaState::Starting => "starting",
            ReplicaState::Running => "running",
            ReplicaState::Degraded => "degraded",
            ReplicaState::Updating => "updating",
            ReplicaState::Draining => "draining",
            ReplicaState::Completed => "completed",
            ReplicaState::Failed => "failed",
            ReplicaState::Stopped => "stopped",
        }
    }
}

/// The reason why a replica is not moved off a node under pressure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Skip {
    /// Its data is on the node.
    Stateful,
    /// Its service's placement ties it to the node.
    Bound,
    /// It was placed or moved recently.
    PlacedRecently,
    /// Its resource usage has not been measured yet.
    NotMeasured,
    /// Moving it would not relieve enough pressure.
    LittleRelief,
    /// No other node is eligible.
    NoTarget,
    /// Every eligible node would be overloaded.
    TargetsFull,
    /// Every eligible node has recently received another replica.
    TargetsBusy,
}

impl Skip {
    /// Returns the name in snake_case.
    pub fn as_str(self) -> &'static str {
        match self {
            Skip::Stateful => "stateful",
            Skip::Bound => "bound",
            Skip::PlacedRecently => "placed_recently",
            Skip::NotMeasured => "not_measured",
            Skip::LittleRelief => "little_relief",
            Skip::NoTarget => "no_target",
            Skip::TargetsFull => "targets_full",
            Skip::TargetsBusy => "targets_busy",
        }
    }
}

impl Replica {
    /// Creates the first generation of a replica, which has no address yet.
    pub(crate) fn placed(
        (id, number): (ReplicaId, u64),
        (deployment, revision): (&DeploymentName, u64),
        (service, spec): (&ServiceName, &ServiceSpec),
        node: &NodeName,
        now: Timestamp,
    ) -> Self {
        Self {
            id,
            deployment: deployment.clone(),
            service: service.clone(),
            number,
            node: node.clone(),
            revision,
            spec_hash: spec.spec_hash.clone(),
            generation: 1,
            addresses: BTreeMap::new(),
            reserved: spec.reservations,
            phase: Phase::Active,
            move_to: None,
            fled_from: None,
            began_as_standby: false,
            usage: None,
            skips: BTreeMap::new(),
            placed_at: now,
            restarts: Restarts::default(),
            crashes: Vec::new(),
            observed: Observation::default(),
            seen_at: now,
        }
    }

    /// Returns the state used for display and routing. Reports about older generations are ignored.
    pub fn state(&self) -> ReplicaState {
        match self.phase {
            Phase::Draining { .. } => ReplicaState::Draining,
            Phase::Stopping if self.observed.state != ReplicaState::Stopped => {
                ReplicaState::Draining
            }
            _ if self.observed.generation != self.generation => ReplicaState::Pending,
            _ => self.observed.state,
        }
    }

    /// Returns true if the node has reported that the container is removed.
    pub fn is_stopped(&self) -> bool {
        self.phase == Phase::Stopping && self.observed.state == ReplicaState::Stopped
    }

    /// Returns true if the node has reported that the replica completed.
    pub fn has_completed(&self) -> bool {
        self.phase == Phase::Active && self.state() == ReplicaState::Completed
    }

    /// Returns true for a one-off container whose process has exited. It is never restarted.
    pub fn has_ended(&self) -> bool {
        let state = self.state();
        self.service.is_one_off() && matches!(state, ReplicaState::Completed | ReplicaState::Failed)
    }

    /// Returns true if the replica's work is complete, regardless of what later happens to its
    /// container or node. Always false for a long-running service, even if it used to be a job.
    pub fn is_done(&self, service: &ServiceSpec) -> bool {
        service.may_complete() && self.has_completed()
    }

    /// Returns true if the replica is wanted and its container is starting or running, whatever its
    /// health.
    pub(crate) fn is_started(&self) -> bool {
        use ReplicaState::{Degraded, Running, Starting};
        self.phase == Phase::Active && matches!(self.state(), Starting | Running | Degraded)
    }

    /// Returns true if the replica should receive traffic from the ingress and appear in DNS.
    pub fn is_serving(&self) -> bool {
        self.phase == Phase::Active && self.state() == ReplicaState::Running
    }

    /// Returns true if the current container is running or completed, with no reported problem.
    pub fn is_healthy(&self) -> bool {
        let seen = &self.observed;
        seen.generation == self.generation
            && matches!(seen.state, ReplicaState::Running | ReplicaState::Completed)
            && seen.cause.is_none()
    }

    /// Returns the number of consecutive failures before the current run. A run that lasts
    /// [`RESET_FAILURES_AFTER`] resets the count.
    pub fn failures(&self) -> u32 {
        let ran_for = match (self.observed.started_at, self.observed.since) {
            (Some(started), Some(since)) => since.since(started),
            _ => Duration::ZERO,
        };
        if ran_for >= RESET_FAILURES_AFTER {
            0
        } else {
            self.restarts.consecutive
        }
    }

    /// Returns the time at which a running replica's container started, by the leader's clock.
    pub(crate) fn container_start(&self) -> Timestamp {
        let seen = &self.observed;
        let took = seen.since.zip(seen.started_at);
        let took = took.map_or(0, |(running, started)| running.0.saturating_sub(started.0));
        // A node whose clock has jumped must not shorten the time.
        Timestamp(self.seen_at.0.saturating_sub(took)).max(self.placed_at)
    }

    /// Returns its address on the first network in key order.
    pub fn address(&self) -> Option<Ipv4Addr> {
        self.addresses.values().next().copied()
    }
}
