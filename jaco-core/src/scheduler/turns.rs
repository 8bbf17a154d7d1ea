//! Orders the rollouts of one deployment: the members of a group take turns, and a service with
//! `depends_on.restart` follows its dependency. See `docs/concepts/rollouts.md`.
//!
//! Invariant (`tests/scheduler/rollout_turns.rs`): no serving member of a group is stopped while
//! another member lacks a replica. A member whose migration needs the new volumes of another one
//! does not count, because it cannot start until then.

use super::converged;
use super::rollout::Update;
use crate::cluster::deployment::{Deployment, Phase};
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::id::ServiceName;
use crate::manifest::spec::ServiceSpec;
use crate::time::Timestamp;

/// Returns the service that the rollout of `name` must wait for, if any.
pub(crate) fn awaited_service<'a>(
    state: &ClusterState,
    deployment: &'a Deployment,
    name: &ServiceName,
    now: Timestamp,
) -> Option<&'a ServiceName> {
    if !deployment.is_rolling_out(name) || deployment.is_stopped(name) {
        return None;
    }
    let services = &deployment.spec().services;
    let service = services.get(name)?;
    let dependency = awaited_dependency(deployment, name, service)
        .or_else(|| awaited_volumes(deployment, name, service));
    if dependency.is_some() {
        return dependency;
    }

    let group = service.group.clone()?;
    let mut others = services
        .iter()
        .filter(|(other, spec)| *other != name && spec.group.as_ref() == Some(&group))
        .filter(|(other, spec)| awaited_volumes(deployment, other, spec).is_none());
    let (awaited, _) = others.find(|(other, spec)| {
        // A member that waits for a dependency yields its turn, as that may be a later member.
        let goes_first = *other < name
            && deployment.is_rolling_out(other)
            && awaited_dependency(deployment, other, spec).is_none();
        goes_first || !is_intact(state, deployment, (other, spec), now)
    })?;
    Some(awaited)
}

/// Returns a member of the same group whose new volumes the migration of `name` needs.
fn awaited_volumes<'a>(
    deployment: &'a Deployment,
    name: &ServiceName,
    service: &ServiceSpec,
) -> Option<&'a ServiceName> {
    let spec = deployment.spec();
    if service.group.is_none() || service.pre_start.is_empty() && !spec.is_migration_job(name) {
        return None;
    }

    spec.used_by_migration(name).into_iter().find(|other| {
        spec.services[*other].group == service.group && deployment.is_on_old_volumes(other)
    })
}

/// Returns a dependency whose rollout has not completed, if it has `restart: true` or if both
/// services are being restarted.
fn awaited_dependency<'a>(
    deployment: &'a Deployment,
    name: &ServiceName,
    service: &ServiceSpec,
) -> Option<&'a ServiceName> {
    let restarts_with = &service.restarts_with;
    let restarts = deployment
        .rollouts
        .get(name)
        .is_some_and(|own| own.restarts);

    let (dependency, _) = deployment.rollouts.iter().find(|(other, rollout)| {
        let restarts_first =
            restarts && rollout.restarts && service.depends_on.contains_key(*other);
        rollout.is_moving() && (restarts_first || restarts_with.contains(*other))
    })?;
    Some(dependency)
}

/// Returns true if a service has all its replicas, and each is stable and on a live node.
fn is_intact(
    state: &ClusterState,
    deployment: &Deployment,
    (name, spec): (&ServiceName, &ServiceSpec),
    now: Timestamp,
) -> bool {
    let rollout = deployment.rollouts.get(name);
    let is_paused = rollout.is_some_and(|rollout| rollout.status == RolloutStatus::Paused);
    if is_paused || deployment.is_stopped(name) {
        return false;
    }

    let update = Update::of(deployment, name, spec, now);
    let mut count = 0;
    for replica in deployment.replicas_of(name) {
        let is_stable = replica.is_serving()
            && !state.is_lost(&replica.node)
            && (update.replaces(replica) || update.is_stable(replica));
        if replica.phase != Phase::Active || !(is_stable || replica.is_done(spec)) {
            return false;
        }
        count += 1;
    }
    count >= converged::wanted(state, spec)
}
