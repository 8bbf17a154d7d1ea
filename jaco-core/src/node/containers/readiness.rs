//! Decides whether a replica counts as running. See `docs/concepts/containers.md`.
//!
//! Probe results are lost when the daemon restarts, so a replica that was running keeps that state
//! until its ports have been probed again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster::deployment::{
    Cause, EXIT_CODE, NEVER_HEALTHY, Observation, Replica, ReplicaState, SILENT_PORTS,
};
use crate::engine::{ContainerStatus, HealthStatus, ObservedContainer};
use crate::error::ErrorCode;
use crate::manifest::spec::{DeploymentSpec, Protocol, RouteSpec, ServiceSpec};
use crate::time::Timestamp;

/// Uptime after which a container counts as healthy if no better signal is available.
pub const ASSUMED_HEALTHY_AFTER: Duration = Duration::from_secs(5);

/// The former name of [`ASSUMED_HEALTHY_AFTER`].
pub use ASSUMED_HEALTHY_AFTER as SETTLED_AFTER;

/// Interval between port probes while a replica is starting.
pub const PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// Interval between probes of a port that did not open in time, since it may open later.
pub const SILENT_PORT_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Number of consecutive successful probes required.
pub const PROBES_IN_A_ROW: u32 = 2;

/// The probe history of a container, by port.
pub type Probes = BTreeMap<u16, ProbeHistory>;

/// The recent probe results for one port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeHistory {
    /// The current number of consecutive successes.
    pub hits: u32,
    /// The current number of consecutive failures.
    pub misses: u32,
}

/// The former name of [`ProbeHistory`].
pub use ProbeHistory as Probe;

impl ProbeHistory {
    /// Records the result of a probe.
    pub fn note(&mut self, answered: bool) {
        *self = if answered {
            Self {
                hits: self.hits.saturating_add(1),
                misses: 0,
            }
        } else {
            Self {
                hits: 0,
                misses: self.misses.saturating_add(1),
            }
        };
    }

    /// Returns true if enough probes have succeeded that no more are needed.
    pub fn is_settled(self) -> bool {
        self.hits >= PROBES_IN_A_ROW
    }
}

/// Returns true if the container's ports must still be probed, because not all of them accept
/// connections yet.
pub fn needs_probe(replica: &Replica, container: &ObservedContainer) -> bool {
    let open = !replica.is_serving() || !replica.observed.silent_ports().is_empty();
    container.status == ContainerStatus::Running && container.health.is_none() && open
}

/// Returns the TCP ports that a replica must listen on: those routed or published by `spec`, which
/// must be the replica's own revision (`Deployment::spec_of`).
pub fn probed_ports(spec: &DeploymentSpec, replica: &Replica) -> BTreeSet<u16> {
    let routed = spec
        .routes
        .iter()
        .flat_map(RouteSpec::backends)
        .filter(|(service, _)| *service == replica.service.as_str());
    let published = spec
        .services
        .get(&replica.service)
        .into_iter()
        .flat_map(|s| &s.ports);
    let published = published.filter(|port| port.protocol == Protocol::Tcp);
    routed
        .map(|(_, port)| port)
        .chain(published.map(|port| port.container))
        .collect()
}

/// Derives a replica's observation from its container and the probes of its ports.
pub fn assess(
    replica: &Replica,
    service: &ServiceSpec,
    container: &ObservedContainer,
    ports: &BTreeSet<u16>,
    probes: &Probes,
    now: Timestamp,
) -> Observation {
    let before = &replica.observed;
    let known = before.container_id.as_deref() == Some(container.id.as_str())
        && before.generation == replica.generation;
    // A serving replica keeps serving after a daemon restart, before any port has been probed.
    let served = known && before.state == ReplicaState::Running;
    // It passed an early check in this run, and Docker's first check is still to come.
    let was_promoted = served
        && container.health == Some(HealthStatus::Starting)
        && before.started_at == container.started_at;
    let is_late = container.health == Some(HealthStatus::Unhealthy)
        && known
        && (before.state == ReplicaState::Starting || before.was_never_healthy());

    let (state, cause) = match container.status {
        ContainerStatus::Running if was_promoted => (ReplicaState::Running, None),
        ContainerStatus::Running if is_late => {
            (ReplicaState::Degraded, Some(Cause::plain(NEVER_HEALTHY)))
        }
        ContainerStatus::Running => {
            let first_seen = before.since.filter(|_| known);
            running(
                container,
                ports,
                probes,
                served,
                uptime(container, first_seen, now),
            )
        }
        ContainerStatus::Exited | ContainerStatus::Dead => exited(service, container),
        ContainerStatus::Paused => (
            ReplicaState::Degraded,
            Some(Cause::plain("its container is paused")),
        ),
        ContainerStatus::Created | ContainerStatus::Restarting | ContainerStatus::Removing => {
            (ReplicaState::Starting, None)
        }
    };
    let same = known && before.state == state;
    Observation {
        generation: replica.generation,
        state,
        container_id: Some(container.id.clone()),
        started_at: container.started_at,
        since: if same {
            before.since
        } else {
            container.finished_at.or(Some(now))
        },
        cause,
        ..Observation::default()
    }
}

/// Returns the time for which a container has run. A start in the future is from a wrong clock, so
/// the time since its first observation counts instead.
fn uptime(
    container: &ObservedContainer,
    first_seen: Option<Timestamp>,
    now: Timestamp,
) -> Duration {
    match (container.started_at, first_seen) {
        (Some(started), Some(seen)) if started > now => now.since(seen).max(seen.since(now)),
        (started, _) => started.map_or(Duration::ZERO, |started| now.since(started)),
    }
}

fn running(
    container: &ObservedContainer,
    ports: &BTreeSet<u16>,
    probes: &Probes,
    served: bool,
    up_for: Duration,
) -> (ReplicaState, Option<Cause>) {
    match container.health {
        Some(HealthStatus::Healthy) => return (ReplicaState::Running, None),
        Some(HealthStatus::Unhealthy) => {
            return (
                ReplicaState::Degraded,
                Some(Cause::plain("its health check is failing")),
            );
        }
        Some(HealthStatus::Unchecked) if served => return (ReplicaState::Running, None),
        Some(HealthStatus::Starting | HealthStatus::Unchecked) => {
            return (ReplicaState::Starting, None);
        }
        None => {}
    }
    let probe = |port: &u16| probes.get(port).copied().unwrap_or_default();
    // Without routed or published ports, any probes are of those that the image exposes. They are
    // not reported if they stay closed.
    let mut awaited = ports
        .iter()
        .chain(probes.keys().filter(|_| ports.is_empty()));
    if awaited.clone().next().is_some() && awaited.all(|port| probe(port).is_settled()) {
        return (ReplicaState::Running, None);
    }

    if up_for < ASSUMED_HEALTHY_AFTER && !served {
        return (ReplicaState::Starting, None);
    }
    // Report a port only after enough failed probes, which may not exist yet after a daemon
    // restart.
    let refuses = |port: &&u16| probe(port).misses >= PROBES_IN_A_ROW;
    let silent: Vec<String> = ports.iter().filter(refuses).map(u16::to_string).collect();
    (
        ReplicaState::Running,
        (!silent.is_empty()).then(|| not_listening(&silent)),
    )
}

fn not_listening(ports: &[String]) -> Cause {
    let ports = ports.join(", ");
    Cause {
        code: Some(ErrorCode::PortNotListening),
        message: format!("nothing listens on port {ports}"),
        details: BTreeMap::from([(SILENT_PORTS.to_owned(), ports)]),
    }
}

fn exited(service: &ServiceSpec, container: &ObservedContainer) -> (ReplicaState, Option<Cause>) {
    if service.may_complete() && container.exit_code == 0 {
        return (ReplicaState::Completed, None);
    }
    let cause = Cause {
        code: Some(ErrorCode::ContainerExited),
        message: match (container.oom_killed, container.exit_code) {
            (true, _) => "the container ran out of memory".to_owned(),
            (false, 0) => {
                "the container exited with code 0; if that is expected, set `restart: on-failure`"
                    .to_owned()
            }
            (false, code) => format!("the container exited with code {code}"),
        },
        details: BTreeMap::from([
            (EXIT_CODE.to_owned(), container.exit_code.to_string()),
            ("oom_killed".to_owned(), container.oom_killed.to_string()),
        ]),
    };
    (ReplicaState::Failed, Some(cause))
}
