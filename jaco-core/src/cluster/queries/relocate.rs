//! Relocation: a replica that fails only on its node is moved once.
//! See `docs/concepts/healing.md`.
//!
//! Invariants (`tests/scheduler/relocate_props.rs`): a replica is relocated at most once; replicas
//! that fail on several nodes or are tied to their node are not moved.

use std::sync::Arc;

use super::restart;
use crate::cluster::deployment::{Phase, Replica, ReplicaState};
use crate::id::ServiceName;
use crate::manifest::spec::{
    DeploymentSpec, NetworkMode, Placement, RestartCondition, RestartPolicy, ServiceKind,
    ServiceSpec,
};

/// Returns true if a replica should be relocated. `active` are all active replicas of its service,
/// including itself.
pub(crate) fn is_due(replica: &Replica, service: &ServiceSpec, active: &[&Arc<Replica>]) -> bool {
    let keeps_failing = replica.phase == Phase::Active
        && has_failed(replica)
        && replica.failures() >= restart::RESTART_BUDGET;
    let fails_elsewhere = |other: &&Arc<Replica>| {
        other.node != replica.node
            && other.spec_hash == replica.spec_hash
            && (has_failed(other) || other.failures() > 0)
    };

    keeps_failing
        // A new replica would have all its attempts again.
        && service.restart.max_attempts == RestartPolicy::UNLIMITED
        && service.restart.condition != RestartCondition::Never
        && is_movable(service)
        && replica.fled_from.is_none()
        && replica.move_to.is_none()
        && !active.iter().any(fails_elsewhere)
}

fn has_failed(replica: &Replica) -> bool {
    use ReplicaState::{Degraded, Failed};
    matches!(replica.state(), Failed | Degraded)
}

/// Returns true if the service's replicas can be moved to other nodes.
pub(crate) fn is_movable(service: &ServiceSpec) -> bool {
    service.kind == ServiceKind::Service
        && matches!(service.placement, Placement::Spread | Placement::Pack)
        && !service.is_stateful()
        && !matches!(service.network_mode, NetworkMode::Service(_))
}

/// Returns true if other services share this one's network and would have to move with it. Such a
/// service is relocated on failure, but never rebalanced.
pub(crate) fn has_network_followers(spec: &DeploymentSpec, name: &ServiceName) -> bool {
    let modes = spec.services.values().map(|other| &other.network_mode);
    let mut shared = modes.filter_map(|mode| match mode {
        NetworkMode::Service(with) => Some(with),
        _ => None,
    });
    shared.any(|with| with == name)
}
