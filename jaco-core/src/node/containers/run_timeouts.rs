//! Stops the scheduled runs that exceed their `timeout`. Their node does that, also without a
//! leader, and keeps the container, so that the run is recorded like any other that fails.

use std::time::Duration;

use super::DesiredReplica;
use crate::cluster::deployment::{Cause, Observation, Phase, ReplicaState};
use crate::cluster::engine::{ContainerStatus, ObservedContainer};
use crate::error::ErrorCode;
use crate::time::{Timestamp, format_duration};

/// Returns the time at which a running container must be stopped.
pub fn deadline(wanted: &DesiredReplica, container: &ObservedContainer) -> Option<Timestamp> {
    let runs =
        container.status == ContainerStatus::Running && wanted.replica.phase == Phase::Active;

    Some(container.started_at.filter(|_| runs)? + timeout(wanted)?)
}

/// Marks a run that has ended after its deadline as failed. It may exit with 0 when it is stopped.
pub(super) fn judge(wanted: &DesiredReplica, seen: &mut Observation) {
    let has_ended = matches!(seen.state, ReplicaState::Completed | ReplicaState::Failed);

    if has_ended
        && let (Some(limit), Some(start), Some(end)) =
            (timeout(wanted), seen.started_at, seen.since)
        && end.since(start) >= limit
    {
        let message = format!("it exceeded its timeout of {}", format_duration(limit));
        seen.state = ReplicaState::Failed;
        seen.cause = Some(Cause {
            code: Some(ErrorCode::ContainerExited),
            ..Cause::plain(message)
        });
    }
}

fn timeout(wanted: &DesiredReplica) -> Option<Duration> {
    wanted
        .deployment
        .one_offs
        .get(&wanted.replica.service)?
        .timeout
}
