//! Decides when a failed replica is restarted in place. See `docs/concepts/healing.md`.

use std::time::Duration;

use crate::backoff::Backoff;
use crate::cluster::deployment::{Phase, Replica, ReplicaState};
use crate::manifest::spec::{RestartCondition, ServiceKind, ServiceSpec};
use crate::time::Timestamp;

/// Number of consecutive failures after which a replica is not restarted until the next apply.
pub const RESTART_BUDGET: u32 = 3;

/// Returns the new generation if a restart is due.
pub fn due(replica: &Replica, service: &ServiceSpec, now: Timestamp) -> Option<u64> {
    let is_down = has_ended(replica) && !replica.is_done(service);
    if replica.phase != Phase::Active || !is_down || is_exhausted(replica, service) {
        return None;
    }
    let wait = wait(replica.failures());
    let since = replica.restarts.last_at.unwrap_or_default();
    (now >= since + wait).then_some(replica.generation + 1)
}

/// Returns true if the replica's container has failed, is degraded or has completed.
fn has_ended(replica: &Replica) -> bool {
    use ReplicaState::{Completed, Degraded, Failed};
    matches!(replica.state(), Failed | Degraded | Completed)
}

/// Returns true if a failed replica has used up its restarts.
pub fn is_exhausted(replica: &Replica, service: &ServiceSpec) -> bool {
    let policy = &service.restart;
    match (service.kind, policy.condition) {
        (ServiceKind::Service, RestartCondition::Always) => replica.failures() >= RESTART_BUDGET,
        (ServiceKind::Service, RestartCondition::OnFailure) => {
            replica.failures() >= policy.max_attempts
        }
        (ServiceKind::Service, RestartCondition::Never) => true,
        // Jobs count all failures, even those after a long run.
        (ServiceKind::Job, _) => replica.restarts.total >= policy.max_attempts,
    }
}

/// Returns the restart delay: none at first, then 1 s, 2 s, 4 s, …
fn wait(consecutive: u32) -> Duration {
    match consecutive {
        0 => Duration::ZERO,
        n => Backoff::new(Duration::from_secs(1), Duration::from_secs(64)).delay(n),
    }
}

/// Returns the time of the next restart of any replica, for the driver's timer.
pub fn next_due<'a>(
    replicas: impl Iterator<Item = &'a Replica>,
    now: Timestamp,
) -> Option<Timestamp> {
    replicas
        .filter(|replica| has_ended(replica))
        .filter_map(|replica| {
            replica
                .restarts
                .last_at
                .map(|at| at + wait(replica.failures()))
        })
        .filter(|due| *due > now)
        .min()
}
