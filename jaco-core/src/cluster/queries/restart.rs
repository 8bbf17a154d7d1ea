//! Decides when a failed replica is restarted in place. See `docs/concepts/healing.md`.

use std::time::Duration;

use crate::backoff::Backoff;
use crate::cluster::deployment::{Phase, Replica, ReplicaState};
use crate::manifest::spec::{RestartCondition, RestartPolicy, ServiceKind, ServiceSpec};
use crate::time::Timestamp;

/// Number of consecutive failures after which a replica moves to another node, if it can. It is
/// also the number of retries of a job that asks for them without giving a number.
pub const RESTART_BUDGET: u32 = 3;

/// The delays between restarts, after an immediate first one.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The additional time before the restart of a container that has never been healthy. It may still
/// be starting.
const STARTUP_GRACE: Backoff = Backoff::new(Duration::from_secs(60), Duration::from_secs(600));

/// Returns the new generation if a restart is due.
pub fn due(replica: &Replica, service: &ServiceSpec, now: Timestamp) -> Option<u64> {
    (now >= due_at(replica, service)?).then_some(replica.generation + 1)
}

/// Returns the time of a replica's next restart, or `None` if it is not going to be restarted.
pub(crate) fn due_at(replica: &Replica, service: &ServiceSpec) -> Option<Timestamp> {
    let is_down = has_ended(replica) && !replica.is_done(service);
    if replica.phase != Phase::Active || !is_down || is_exhausted(replica, service) {
        return None;
    }

    // A database fails its checks during an import or a recovery, which a restart would cut off.
    let has_data = service.is_stateful() || !replica.observed.volumes.is_empty();
    if has_data && replica.state() == ReplicaState::Degraded {
        return None;
    }

    let backoff_ends = backoff_ends(replica);
    if service.restart.delay.is_zero() {
        return Some(backoff_ends);
    }
    Some(backoff_ends.max(replica.seen_at + service.restart.delay))
}

/// Returns true if the replica's container has failed, is degraded or has completed.
fn has_ended(replica: &Replica) -> bool {
    use ReplicaState::{Completed, Degraded, Failed};
    matches!(replica.state(), Failed | Degraded | Completed)
}

/// Returns true if a failed replica has used up its restarts.
pub fn is_exhausted(replica: &Replica, service: &ServiceSpec) -> bool {
    let policy = &service.restart;
    let restarts = replica.restarts.total;

    match (service.kind, policy.condition) {
        (_, RestartCondition::Never) => true,
        // A rollout waits for its jobs, so they must fail in the end.
        (ServiceKind::Job, _) if policy.max_attempts == RestartPolicy::UNLIMITED => {
            restarts >= RESTART_BUDGET
        }
        (ServiceKind::Job, _) | (_, RestartCondition::OnFailure) => restarts >= policy.max_attempts,
        (ServiceKind::Service, RestartCondition::Always) => {
            replica.failures() >= policy.max_attempts
        }
    }
}

/// Returns the earliest time of a restart, whatever the service's restart policy.
fn backoff_ends(replica: &Replica) -> Timestamp {
    if replica.observed.was_never_healthy() {
        return replica.seen_at + STARTUP_GRACE.delay(replica.restarts.total.saturating_add(1));
    }
    replica.restarts.last_at.unwrap_or_default() + wait(replica.failures())
}

/// Returns the restart delay: none at first, then 1 s, 2 s, 4 s, …
fn wait(consecutive: u32) -> Duration {
    match consecutive {
        0 => Duration::ZERO,
        n => BACKOFF.delay(n),
    }
}
