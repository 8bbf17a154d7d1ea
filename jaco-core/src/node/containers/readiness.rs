//! Decides whether a replica counts as running. See `docs/concepts/containers.md`.
//!
//! Probe results are lost when the daemon restarts, so a replica that was running keeps that state
//! until its ports have been probed again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster::deployment::{
    Cause, CauseKind, Deployment, EXIT_CODE, Observation, Replica, ReplicaState, SILENT_PORTS,
};
use crate::cluster::engine::{ContainerStatus, HealthStatus, ObservedContainer};
use crate::error::ErrorCode;
use crate::manifest::spec::{DeploymentSpec, Protocol, RouteSpec, ServiceSpec};
use crate::time::Timestamp;

/// Uptime after which a container counts as healthy if no better signal is available.
pub const ASSUMED_HEALTHY_AFTER: Duration = Duration::from_secs(5);

/// Interval between port probes while a replica is starting.
pub const PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// Interval between probes of a port that did not open in time, since it may open later.
pub const SILENT_PORT_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Minimum interval between probes of the routed ports that are open, since they may close.
pub const OPEN_PORT_PROBE_INTERVAL: Duration = Duration::from_secs(20);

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

    /// Records a probe that was neither accepted nor refused. A busy host does not show that an
    /// open port has closed.
    pub fn note_no_response(&mut self) {
        if self.hits == 0 {
            self.note(false);
        }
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

/// Returns the number of times that one pass tries a closed port. A replica that counts as running
/// may not get another pass soon.
pub fn attempts(replica: &Replica, container: &ObservedContainer) -> u32 {
    if needs_probe(replica, container) {
        1
    } else {
        PROBES_IN_A_ROW
    }
}

/// Returns the TCP ports that a replica must listen on: those routed or published by `spec`, which
/// must be the replica's own revision (`Deployment::spec_of`).
pub fn probed_ports(spec: &DeploymentSpec, replica: &Replica) -> BTreeSet<u16> {
    let published = spec
        .services
        .get(&replica.service)
        .into_iter()
        .flat_map(|s| &s.ports);
    let published = published.filter(|port| port.protocol == Protocol::Tcp);
    routed_ports(spec, replica)
        .chain(published.map(|port| port.container))
        .collect()
}

/// Returns the routed ports of a running replica that `probes` does not show as open. A health
/// check does not show that a route has the right port, and a route can change later.
///
/// Published ports are left alone, because MySQL blocks a client after 100 empty connections.
pub fn unproven_ports(
    deployment: &Deployment,
    replica: &Replica,
    container: &ObservedContainer,
    probes: Option<&Probes>,
) -> BTreeSet<u16> {
    let runs = container.status == ContainerStatus::Running
        && (replica.is_serving() || container.health == Some(HealthStatus::Healthy));
    let hits = |port: &u16| Some(probes?.get(port)?.hits);

    let name = &replica.service;
    let rerouted = deployment
        .is_rolling_out(name)
        .then(|| deployment.rerouted_ports(name));

    routed_ports(deployment.spec_of(replica), replica)
        .chain(rerouted.unwrap_or_default())
        .filter(|port| runs && hits(port).unwrap_or(0) == 0)
        .collect()
}

fn routed_ports(spec: &DeploymentSpec, replica: &Replica) -> impl Iterator<Item = u16> {
    spec.routes
        .iter()
        .flat_map(RouteSpec::backends)
        .filter(|(service, _)| *service == replica.service.as_str())
        .map(|(_, port)| port)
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
        ContainerStatus::Running if was_promoted => {
            (ReplicaState::Running, not_listening(ports, probes))
        }
        ContainerStatus::Running if is_late => {
            let cause = Cause {
                kind: Some(CauseKind::NeverHealthy),
                ..Cause::plain(
                    "its health check is failing and has never passed; if it starts slowly, raise \
                     `start_period`",
                )
            };
            (ReplicaState::Degraded, Some(cause))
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
        has_oom_kill: container.oom_killed && container.status == ContainerStatus::Running,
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
        Some(HealthStatus::Healthy) => {
            return (ReplicaState::Running, not_listening(ports, probes));
        }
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
    (ReplicaState::Running, not_listening(ports, probes))
}

/// Reports the ports that have failed enough probes, which may not exist after a daemon restart.
fn not_listening(ports: &BTreeSet<u16>, probes: &Probes) -> Option<Cause> {
    let refuses = |port: &&u16| {
        probes
            .get(*port)
            .is_some_and(|probe| probe.misses >= PROBES_IN_A_ROW)
    };
    let silent = Vec::from_iter(ports.iter().filter(refuses).map(u16::to_string)).join(", ");

    (!silent.is_empty()).then(|| Cause {
        code: Some(ErrorCode::PortNotListening),
        message: format!("nothing listens on port {silent}"),
        details: BTreeMap::from([(SILENT_PORTS.to_owned(), silent)]),
        kind: None,
    })
}

fn exited(service: &ServiceSpec, container: &ObservedContainer) -> (ReplicaState, Option<Cause>) {
    if service.may_complete() && container.exit_code == 0 {
        return (ReplicaState::Completed, None);
    }
    let cause = Cause {
        code: Some(ErrorCode::ContainerExited),
        message: match (container.oom_killed, container.exit_code) {
            (true, _) => "the container ran out of memory".to_owned(),
            (false, code) => format!("the container exited with code {code}"),
        },
        details: BTreeMap::from([
            (EXIT_CODE.to_owned(), container.exit_code.to_string()),
            ("oom_killed".to_owned(), container.oom_killed.to_string()),
        ]),
        kind: None,
    };
    (ReplicaState::Failed, Some(cause))
}
