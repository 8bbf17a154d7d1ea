//! Finds out early that a new replica is ready: by running its health check ahead of Docker, which
//! waits a whole `interval`, or by probing the ports that its image exposes. See
//! `docs/concepts/rollouts.md`.
//!
//! This applies to stateless replicas in a rollout, and to those whose volumes are not new. A
//! database can pass its check in the middle of its first start, and then restart.

use std::collections::BTreeSet;
use std::time::Duration;

use super::DesiredReplica;
use super::readiness::{self, PROBE_INTERVAL, ProbeHistory, Probes};
use crate::cluster::deployment::{Phase, ReplicaState};
use crate::cluster::engine::{ContainerStatus, HealthStatus, ObservedContainer};
use crate::manifest::managed_volumes::of_service;
use crate::manifest::spec::{NetworkMode, ServiceKind, ServiceSpec};
use crate::time::Timestamp;

/// Maximum delay between two checks.
const MAX_DELAY: Duration = Duration::from_secs(2);
/// An image that exposes more ports than this is unlikely to listen on all of them.
const MAX_EXPOSED_PORTS: usize = 16;

/// The state of a container's last early check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EarlyCheck {
    InProgress,
    Passed,
    /// The check failed at this time, which does not count toward `retries`.
    Failed(Timestamp),
    /// The check hung or could not be run, so Docker's checks decide.
    Abandoned,
}

/// Returns true while Docker has no result for a running container's health check.
pub fn awaits_check(container: &ObservedContainer) -> bool {
    container.status == ContainerStatus::Running && container.health == Some(HealthStatus::Starting)
}

/// Returns true if the node should run a container's health check now.
pub fn is_due(
    wanted: &DesiredReplica,
    container: &ObservedContainer,
    last: Option<EarlyCheck>,
    now: Timestamp,
) -> bool {
    // With `start_interval`, the user has chosen how often to check.
    let is_eligible = (wanted.service()).is_some_and(|it| it.container.start_interval.is_none());
    let uptime = now.since(container.started_at.unwrap_or(now));
    let has_waited = match last {
        None => true,
        Some(EarlyCheck::Failed(at)) => now >= at + (uptime / 4).clamp(PROBE_INTERVAL, MAX_DELAY),
        Some(_) => false,
    };
    awaits_check(container) && is_eligible && has_waited && is_awaited(wanted)
}

/// Returns true if the ports that a replica's image exposes are the only sign that it is ready. On
/// a shared network stack, another program could be listening on them.
pub fn needs_exposed_ports(wanted: &DesiredReplica) -> bool {
    let (replica, service) = (&wanted.replica, wanted.service());
    service.is_some_and(|service| service.network_mode == NetworkMode::Networks)
        && readiness::probed_ports(wanted.deployment.spec_of(replica), replica).is_empty()
        && is_awaited(wanted)
}

/// Returns the initial probe history of a container that exposes these TCP ports.
pub fn exposed_probes(exposed: &BTreeSet<u16>) -> Probes {
    let ports = exposed
        .iter()
        .filter(|_| exposed.len() <= MAX_EXPOSED_PORTS);
    ports.map(|port| (*port, ProbeHistory::default())).collect()
}

/// Returns true for a replica that clients or a rollout are waiting for, and whose first sign of
/// health can be trusted.
fn is_awaited(wanted: &DesiredReplica) -> bool {
    let replica = &wanted.replica;
    let Some(service) = wanted.service() else {
        return false;
    };
    if replica.phase != Phase::Active || replica.state() == ReplicaState::Running {
        return false;
    }

    if service.is_stateful() || !replica.observed.volumes.is_empty() {
        has_used_volumes(wanted, service)
    } else {
        wanted.deployment.is_rolling_out(&replica.service)
    }
}

/// Returns true if the last healthy revision had the same volumes, on as many nodes.
fn has_used_volumes(wanted: &DesiredReplica, service: &ServiceSpec) -> bool {
    let deployment = &wanted.deployment;
    let healthy = deployment.ran_whole;
    let Some(healthy) = healthy.and_then(|number| deployment.revisions.get(&number)) else {
        return false;
    };
    let Some(before) = healthy.spec.services.get(&wanted.replica.service) else {
        return false;
    };

    let spec = deployment.spec_of(&wanted.replica);
    let used: BTreeSet<&str> = of_service(&healthy.spec, before).collect();
    let adds_nodes = service.replicas > before.replicas && !spec.shares_volumes(service);

    service.kind == ServiceKind::Service
        && !adds_nodes
        && of_service(spec, service).all(|volume| used.contains(volume))
}

/// Returns the container as healthy if its early check has passed and Docker has no result yet.
pub(super) fn promoted(
    container: &ObservedContainer,
    check: Option<&EarlyCheck>,
) -> Option<ObservedContainer> {
    (check == Some(&EarlyCheck::Passed) && awaits_check(container)).then(|| ObservedContainer {
        health: Some(HealthStatus::Healthy),
        ..container.clone()
    })
}
