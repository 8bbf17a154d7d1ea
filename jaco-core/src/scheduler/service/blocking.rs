//! Picks the blocker of a service from the brakes that its plan has met.

use super::view::ServiceView;
use crate::cluster::deployment::{Phase, ReplicaState};
use crate::scheduler::blocker::Blocker;
use crate::scheduler::deployment_plan::{DeploymentPlan, MAX_STEPS, is_gone};
use crate::scheduler::hooks;

/// Returns the blocker of a service whose plan could place none of the replicas that it needs.
pub(super) fn of_placement<'a>(
    view: &ServiceView<'a>,
    plan: &mut DeploymentPlan<'a, '_>,
) -> Option<Blocker<'a>> {
    // The room that a stopping replica takes up is about to be free.
    let mut replicas = plan.deployment.replicas.values();
    let frees_room =
        replicas.any(|replica| replica.phase != Phase::Active && !is_gone(plan.state, replica));

    if frees_room || plan.steps.len() >= MAX_STEPS {
        None
    } else if plan.addressable(view.spec) == 0 {
        Some(Blocker::NoAddress)
    } else {
        Some(Blocker::NoNode)
    }
}

/// Returns the first brake on a service that has its nodes, in the order of an update.
pub(super) fn of_update<'a>(
    view: &ServiceView<'a>,
    plan: &DeploymentPlan<'a, '_>,
) -> Option<Blocker<'a>> {
    let update = &view.update;
    if let Some(migration) = view.migration.filter(|_| !view.is_done()) {
        return Some(Blocker::Migration(&migration.id));
    }
    if let Some(other) = view.awaited_service {
        return Some(Blocker::Turn(other));
    }
    if let Some(stage) = update.stage_before_start() {
        return Some(Blocker::Stage(stage.clone()));
    }

    let has_to_start = view
        .all_active()
        .any(|replica| replica.state() == ReplicaState::Pending || update.replaces(replica));
    if let Some(dependency) = update.open_dependency().filter(|_| has_to_start) {
        return Some(Blocker::Dependency(dependency.clone()));
    }
    if let Some(share) = plan.deployment.canary_share(view.name) {
        return Some(Blocker::Canary(share));
    }

    let stage = update.stage_before_end()?;
    match hooks::awaited_by_verify(plan.deployment, view.name) {
        Some(other) if !stage.has_failed() => Some(Blocker::Turn(other)),
        _ => Some(Blocker::Stage(stage.clone())),
    }
}
