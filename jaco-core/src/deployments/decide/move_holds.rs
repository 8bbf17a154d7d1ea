//! Holds the requests of a deployment from the first stop of a move or a switchover until its
//! services answer.
//!
//! A route's own replicas do not show that. If nginx is in front of an application and a database,
//! nginx runs throughout the move of the database, and returns errors.

use std::sync::Arc;

use crate::cluster::deployment::{Deployment, MoveHold, Phase, Replica, ReplicaState};
use crate::cluster::queries::restart::{RESTART_BUDGET, is_exhausted};
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::TransferStage;
use crate::id::ServiceName;
use crate::ingress::route_rules::ROLLOUT_HOLD;
use crate::time::Timestamp;

/// Begins and ends the holds. Any command may have stopped a service, or ended its move.
pub(crate) fn update(state: &mut ClusterState) {
    for (name, deployment) in &state.deployments.clone() {
        let hold =
            if state.is_moving(name, TransferStage::Stopping) || deployment.is_switching_over() {
                let hold = deployment.move_hold.clone();
                hold.or_else(|| begin(deployment, state.clock))
                    .map(|hold| MoveHold {
                        until: None,
                        ..hold
                    })
            } else {
                after_move(deployment, state.clock)
            };

        if hold != deployment.move_hold {
            Arc::make_mut(&mut state.deployments[name]).move_hold = hold;
        }
    }
}

/// Returns the hold for a move that interrupts a replica. A service that is down already must not
/// prolong it.
fn begin(deployment: &Deployment, now: Timestamp) -> Option<MoveHold> {
    let is_draining = |replica: &Arc<Replica>| matches!(replica.phase, Phase::Draining { .. });
    let answering: Vec<_> = deployment
        .replicas
        .values()
        .filter(|replica| !replica.service.is_one_off() && answers(replica))
        .collect();

    answering
        .iter()
        .copied()
        .any(is_draining)
        .then(|| MoveHold {
            services: answering
                .iter()
                .map(|replica| replica.service.clone())
                .collect(),
            since: now,
            until: None,
        })
}

/// Returns what remains of a hold once the move has completed or was abandoned.
fn after_move(deployment: &Deployment, now: Timestamp) -> Option<MoveHold> {
    let hold = deployment.move_hold.as_ref()?;
    let until = hold.until.unwrap_or(now + ROLLOUT_HOLD);
    let mut services = hold.services.iter();

    (now < until && services.any(|name| is_awaited(deployment, name, hold.since))).then(|| {
        MoveHold {
            until: Some(until),
            ..hold.clone()
        }
    })
}

/// Returns true for a service that does not answer yet, and may do so soon.
fn is_awaited(deployment: &Deployment, name: &ServiceName, since: Timestamp) -> bool {
    let Some(service) = deployment.spec().services.get(name) else {
        return false;
    };
    // A replica that has not moved may have crashed many times while its database was away.
    let has_given_up = |replica: &Replica| {
        replica.state() == ReplicaState::Failed
            && (is_exhausted(replica, service)
                || replica.placed_at >= since && replica.failures() >= RESTART_BUDGET)
    };

    service.replicas > 0
        && !deployment.replicas_of(name).any(|replica| {
            replica.phase == Phase::Active
                && (answers(replica) || replica.is_done(service) || has_given_up(replica))
        })
}

/// Returns true if the current container runs and listens, even if its replica is draining.
fn answers(replica: &Replica) -> bool {
    let seen = &replica.observed;

    seen.generation == replica.generation
        && seen.state == ReplicaState::Running
        && seen.silent_ports().is_empty()
}
