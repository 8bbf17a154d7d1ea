//! Plans the next steps for one service: stop drained replicas, then replace, restart and place.

mod blocking;
mod held;
mod switchover;
mod view;

use std::sync::Arc;

use super::blocker::Blocker;
use super::deployment_plan::{DeploymentPlan, MAX_STEPS, is_gone};
use super::waiting::moving_dependency;
use super::{barrier, canary};
use crate::cluster::command::Step;
use crate::cluster::deployment::{Replica, ReplicaState};
use crate::cluster::node::NodeStatus;
use crate::cluster::queries::floating::needs_host_ports;
use crate::cluster::queries::stranded::{is_last_resort, is_stranded, runs_behind_slow_engine};
use crate::cluster::queries::{relocate, restart};
use crate::manifest::spec::{Placement, ServiceKind};
use crate::placement::{place, place_despite_drain};

pub(super) use view::ServiceView;

/// Appends the next steps for one service, and returns what holds it back.
pub(super) fn plan<'a>(
    view: &ServiceView<'a>,
    plan: &mut DeploymentPlan<'a, '_>,
) -> Option<Blocker<'a>> {
    for replica in &view.leaving {
        if barrier::is_met(plan.state, replica, plan.now) {
            plan.stop(replica);
        }
    }
    let stale = view.outdated();
    let end = view
        .update
        .end(plan.deployment, &view.current, &stale, view.is_done());
    let end = end.or_else(|| canary::end(plan.deployment, view.name, &view.update, plan.now));
    if let Some(end) = end {
        // After a failure, plan nothing else until the rollback or pause is applied.
        let failed = !view.is_done();
        plan.steps.push(end);
        if failed {
            return blocking::of_update(view, plan);
        }
    }
    if view.current.is_empty()
        && view.migration.is_none()
        && view.wanted > 0
        && plan.deployment.spec().is_migration_job(view.name)
    {
        let moving = moving_dependency(plan.deployment, view.name);
        if moving.is_some() || plan.has_transfer() {
            return moving.cloned().map(Blocker::Dependency);
        }
    }

    let (waiting, stranded) = drop_lost_replicas(view, plan);
    let have = view.active() + waiting;
    let mut outgoing = if view.wanted == 0 && has_stopping_dependents(view, plan) {
        Vec::new()
    } else {
        held::outgoing(view, plan.deployment).unwrap_or_else(|| view.outgoing(have))
    };
    outgoing.retain(|replica| view.migration.is_none() || !replica.is_started());
    if view.wanted > 0 && view.spec.has_host_ports() {
        outgoing.retain(|replica| {
            !replica.is_serving() || !needs_host_ports(plan.state, &replica.node)
        });
    }
    outgoing.retain(|replica| !switchover::replaces(replica, plan));
    for replica in &outgoing {
        plan.retire(replica);
    }
    let stays = |replica: &&&Arc<Replica>| !outgoing.iter().any(|out| out.id == replica.id);
    let staying: Vec<_> = view.all_active().filter(stays).copied().collect();
    for replica in &staying {
        // A slow engine fails health checks, and could not start another container.
        if replica.state() == ReplicaState::Degraded && runs_behind_slow_engine(plan.state, replica)
        {
            continue;
        }

        // A rollback is replacing this version, and may have taken its data away.
        if !replica.is_serving()
            && view.update.is_moving()
            && plan.deployment.has_failed(replica.revision)
        {
            continue;
        }

        let spec = plan.deployment.service_of(replica).unwrap_or(view.spec);
        let is_relocated = relocate::is_due(replica, spec, &staying)
            && view.may_relocate(replica)
            && relocate(view, replica, plan);
        if !is_relocated && let Some(generation) = restart::due(replica, spec, plan.now) {
            plan.restart(replica, generation);
        }
    }

    let first_placement = plan.steps.len();
    let is_healed = held::heal(view, plan);
    let missing = match view.spec.placement {
        _ if is_healed => view.substitutes(have),
        // Each node has its own slot, and placement skips those that are taken.
        Placement::Global => view.wanted,
        _ if view.keeps_data => view.missing(have),
        _ => view.missing(have).max(view.substitutes(have)),
    };
    let returning = drop_removed_replicas(view, missing, plan);
    let open = missing - returning;
    let placed = if view.keeps_data {
        let count = view.substitutes(have).saturating_sub(missing);
        returning + place_missing(view, open, plan) + place_next_to_outdated(view, count, plan)
    } else {
        // Without data, a replacement that does not fit there can run anywhere.
        let resumed = place_on_stopped(view, open, plan);
        let kept = resumed + place_next_to_outdated(view, open - resumed, plan);
        kept + place_missing(view, open - kept, plan)
    };

    // A global replica has no other node, so nothing ever takes its place.
    if view.spec.placement != Placement::Global {
        let unfilled = view.missing(have).saturating_sub(returning + placed);
        drop_replaced(view, stranded, unfilled, plan);
    }

    let stuck = placed == 0 && view.substitutes(have) > 0 && outgoing.is_empty();
    if stuck && !held::is_held(view) && view.in_flight() == 0 && have >= view.wanted {
        make_room(view, plan);
    }

    let is_placement = |step: &Step| matches!(step, Step::Place { .. });
    let has_placed = plan.steps[first_placement..].iter().any(is_placement);
    if missing > 0 && !has_placed && view.needs_node(have) {
        blocking::of_placement(view, plan)
    } else if view.needs_lost_node(waiting) {
        Some(Blocker::LostNode)
    } else {
        blocking::of_update(view, plan)
    }
}

/// Returns true while a service that depends on this one is scaled to zero and still has a
/// container. As with docker compose, it can then finish its last writes.
fn has_stopping_dependents(view: &ServiceView<'_>, plan: &DeploymentPlan<'_, '_>) -> bool {
    let services = &plan.deployment.spec().services;

    plan.deployment.replicas.values().any(|replica| {
        let is_stopping_dependent = services.get(&replica.service).is_some_and(|service| {
            service.replicas == 0
                && service.placement != Placement::Global
                && service.depends_on.contains_key(view.name)
        });
        is_stopping_dependent && !is_gone(plan.state, replica)
    })
}

/// Relocates a replica. Returns false if no other node can run it.
fn relocate<'a>(
    view: &ServiceView<'a>,
    replica: &'a Replica,
    plan: &mut DeploymentPlan<'a, '_>,
) -> bool {
    if plan.addressable(view.spec) == 0 {
        return false;
    }

    let mut demand = plan.demand(view.name, view.spec, 1);
    demand.avoid = Some(&replica.node);
    let Some(to) = place(&demand, plan.occupancy).pop() else {
        return false;
    };

    plan.relocate(replica, view.spec, to);
    true
}

/// Places up to `count` replicas on the nodes that keep a stopped container for them, and returns
/// their number. A service with data returns to those nodes anyway.
fn place_on_stopped<'a>(
    view: &ServiceView<'a>,
    count: usize,
    plan: &mut DeploymentPlan<'a, '_>,
) -> usize {
    let mut placed = 0;
    for kept in plan.deployment.stopped_containers(view.name) {
        let replica = &kept.replica;
        if placed < count
            && !view.is_away(plan.deployment, replica)
            && reserve_in_place(view, replica, plan)
        {
            plan.place(view.name, view.spec, replica.node.clone());
            placed += 1;
        }
    }
    placed
}

/// Places up to `count` replacements on the nodes of the outdated replicas, whose volumes or
/// ports with `mode: host` they take over. Returns their number.
fn place_next_to_outdated<'a>(
    view: &ServiceView<'a>,
    count: usize,
    plan: &mut DeploymentPlan<'a, '_>,
) -> usize {
    let keeps_node = view.keeps_data || view.spec.has_host_ports() && view.update.starts_first();
    if !keeps_node {
        return 0;
    }

    let mut placed = 0;
    for replica in view.without_substitute().into_iter().take(count) {
        if view.passes_node_on(plan.deployment, replica) && reserve_in_place(view, replica, plan) {
            plan.place(view.name, view.spec, replica.node.clone());
            placed += 1;
        }
    }
    placed
}

/// Reserves room for a replacement on a replica's node. Returns false if it cannot run there.
fn reserve_in_place<'a>(
    view: &ServiceView<'a>,
    replica: &Replica,
    plan: &mut DeploymentPlan<'a, '_>,
) -> bool {
    let demand = plan.demand(view.name, view.spec, 1);
    let must_leave = plan.state.is_draining(&replica.node) && !view.outlasts_drain(plan, replica);

    !must_leave
        && plan.addressable(view.spec) > 0
        && place_despite_drain(&demand, &replica.node, plan.occupancy)
}

/// Falls back to stop-first by retiring one outdated replica, since no node has room for both it
/// and its replacement.
fn make_room(view: &ServiceView<'_>, plan: &mut DeploymentPlan<'_, '_>) {
    let status = |node| plan.state.nodes.get(node).map(|node| node.status());
    let ready = |node| status(node) == Some(NodeStatus::Ready);

    // A node that has just returned has yet to report whether its replica still serves.
    let mut active = view.all_active();
    if active.any(|replica| status(&replica.node) == Some(NodeStatus::Joining)) {
        return;
    }

    let replaced = view.outdated().into_iter();
    let mut replaced =
        replaced.filter(|replica| view.update.replaces(replica) && view.may_stop(replica));
    if let Some(replica) = replaced.find(|replica| ready(&replica.node)) {
        plan.retire(replica);
    }
}

/// Drops the replicas on lost nodes. Returns the number that wait for their node instead, because
/// starting elsewhere would lose data or run a job twice, and those that stay until they have a
/// replacement.
fn drop_lost_replicas<'a>(
    view: &ServiceView<'a>,
    plan: &mut DeploymentPlan<'a, '_>,
) -> (usize, Vec<&'a Arc<Replica>>) {
    let open = view.available_slots().saturating_sub(view.active());
    let (mut waiting, mut stranded) = (0, Vec::new());
    for replica in &view.lost {
        let node = plan.state.nodes.get(&replica.node);
        let will_return = node.is_some_and(|node| node.drain.is_none());
        let must_wait = will_return && view.must_not_run_again(replica)
            || node.is_some() && view.survives_node_loss(replica);

        let has_slot = waiting < open || view.is_original(replica);
        if has_slot && must_wait {
            waiting += 1;
        } else if will_return && is_stranded(plan.state, plan.deployment, replica) {
            stranded.push(*replica);
        } else {
            plan.forget(replica);
        }
    }
    (waiting, stranded)
}

/// Drops the stranded replicas that have a replacement. A serving replica stays until its
/// replacement serves: if the node returns first, it has the only container that works.
fn drop_replaced(
    view: &ServiceView<'_>,
    stranded: Vec<&Arc<Replica>>,
    unfilled: usize,
    plan: &mut DeploymentPlan<'_, '_>,
) {
    let serving = view
        .all_active()
        .filter(|replica| view.counts_toward_target(replica));
    let unserved = view.wanted.saturating_sub(serving.count());

    for (index, replica) in stranded.into_iter().enumerate() {
        let still_serves = replica.is_serving() && view.spec.kind == ServiceKind::Service;
        let needed = if still_serves { unserved } else { unfilled };
        if index >= needed {
            plan.forget(replica);
        }
    }
}

/// Drops stopped replicas, and returns the number of missing slots that are accounted for.
///
/// A stop-first replacement is placed in the same entry on the same node, which has its image. A
/// stateful replica has no other node, so its record holds the slot until that node can run it.
fn drop_removed_replicas<'a>(
    view: &ServiceView<'a>,
    missing: usize,
    plan: &mut DeploymentPlan<'a, '_>,
) -> usize {
    let mut returning = 0;
    for replica in &view.gone {
        if !view.keeps_data && is_last_resort(plan.state, plan.deployment, replica) {
            continue;
        }

        let is_member = plan.state.nodes.contains_key(&replica.node);
        let is_tied = view.is_tied(plan.deployment, replica);
        let prefers_node = view.is_replaced_in_place() || view.is_kept(replica);
        let returns = is_tied || prefers_node && !view.is_away(plan.deployment, replica);
        if returning == missing && view.awaits_original() && view.is_original(replica) {
            continue;
        }
        if !returns || !is_member || returning == missing {
            plan.forget(replica);
            continue;
        }
        let is_placed = reserve_in_place(view, replica, plan);
        if is_placed || !is_tied {
            plan.forget(replica);
        }
        if is_placed {
            plan.place(view.name, view.spec, replica.node.clone());
        }
        returning += usize::from(is_placed || is_tied);
    }
    returning
}

/// Places as many missing replicas as capacity allows, and returns their number.
fn place_missing<'a>(
    view: &ServiceView<'a>,
    missing: usize,
    plan: &mut DeploymentPlan<'a, '_>,
) -> usize {
    let room = MAX_STEPS.saturating_sub(plan.steps.len());
    let count = missing.min(plan.addressable(view.spec)).min(room);
    if count == 0 {
        return 0;
    }
    let demand = plan.demand(view.name, view.spec, count);
    let nodes = place(&demand, plan.occupancy);
    let placed = nodes.len();
    for node in nodes {
        plan.place(view.name, view.spec, node);
    }
    placed
}
