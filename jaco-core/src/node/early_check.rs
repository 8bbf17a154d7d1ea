//! Runs the health check of a new replica ahead of Docker, which waits a whole `interval` before
//! its first check. See `docs/concepts/rollouts.md`.
//!
//! This applies only to stateless replicas in a rollout. A database can pass its check in the
//! middle of its first start, and then restart.

use std::time::Duration;

use super::containers::DesiredReplica;
use super::health::PROBE_INTERVAL;
use crate::cluster::deployment::{Phase, ReplicaState};
use crate::cluster::rollout::Rollout;
use crate::ports::container_runtime::{ContainerStatus, HealthStatus, ObservedContainer};
use crate::time::Timestamp;

/// Maximum delay between two checks.
const MAX_DELAY: Duration = Duration::from_secs(2);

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
    let (replica, rollouts) = (&wanted.replica, &wanted.deployment.rollouts);
    let is_eligible = wanted.service().is_some_and(|service| {
        let has_data = service.is_stateful() || !replica.observed.volumes.is_empty();
        // With `start_interval`, the user has chosen how often to check.
        !has_data && service.container.start_interval.is_none()
    });
    let uptime = now.since(container.started_at.unwrap_or(now));
    let has_waited = match last {
        None => true,
        Some(EarlyCheck::Failed(at)) => now >= at + (uptime / 4).clamp(PROBE_INTERVAL, MAX_DELAY),
        Some(_) => false,
    };
    awaits_check(container)
        && is_eligible
        && has_waited
        && rollouts
            .get(&replica.service)
            .is_some_and(Rollout::is_moving)
        && replica.phase == Phase::Active
        && replica.state() != ReplicaState::Running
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
