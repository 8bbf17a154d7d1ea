//! Plans one-off containers, which are placed once and removed when they are no longer needed.

use std::sync::Arc;
use std::time::Duration;

use super::deployment_plan::{DeploymentPlan, is_gone};
use super::hooks;
use crate::cluster::deployment::{Deployment, Phase, Replica};
use crate::cluster::node::NodeCondition;
use crate::cluster::one_off::{OneOff, RunKind};
use crate::cluster::queries::stranded::runs_behind_slow_engine;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::TransferStage;
use crate::id::ServiceName;
use crate::manifest::spec::ServiceSpec;
use crate::placement::place;
use crate::time::Timestamp;

/// Time for which an attached one-off container is kept after it exits, if its client has
/// disappeared.
const ORPHAN_TTL: Duration = Duration::from_secs(600);
/// Time for which a detached one is kept after it exits, so that `jaco ps` shows its result.
const DETACHED_TTL: Duration = Duration::from_secs(24 * 3_600);
/// Time for which a hook is kept after it exits, so that `jaco deploy` can read its output.
const HOOK_TTL: Duration = Duration::from_secs(10);

/// Number of finished runs that are kept for each schedule, and of detached ones.
const KEPT_RUNS: usize = 5;

/// Plans the next step for one one-off container.
pub(super) fn plan<'a>(
    name: &'a ServiceName,
    one_off: &'a OneOff,
    plan: &mut DeploymentPlan<'a, '_>,
) {
    let is_over = is_over(plan.state, plan.deployment, name, one_off);
    let Some(replica) = plan.deployment.replicas.get(&one_off.replica) else {
        let may_start = !one_off.is_placed && !is_over && is_ready(plan, name, one_off);
        if may_start && plan.addressable(&one_off.spec) > 0 {
            let demand = plan.demand(name, &one_off.spec, 1);
            if let Some(node) = place(&demand, plan.occupancy).pop() {
                plan.place(name, &one_off.spec, node);
            }
        }
        return;
    };
    if is_gone(plan.state, replica) {
        if is_over || !is_kept(plan.state, one_off, replica) {
            plan.forget(replica);
        }
        return;
    }

    // No drain is needed, since nothing is routed to it.
    let must_stop = match replica.phase {
        Phase::Active => {
            is_over
                || expires_at(plan.deployment, one_off, replica).is_some_and(|at| at <= plan.now)
        }
        // A transfer has retired it. An interrupted migration would leave the data half changed.
        Phase::Draining { .. } => plan
            .deployment
            .running_steps()
            .all(|step| step.id != replica.id),
        Phase::Stopping => false,
    };
    if must_stop {
        plan.stop(replica);
    }
}

fn is_ready(plan: &DeploymentPlan<'_, '_>, name: &ServiceName, one_off: &OneOff) -> bool {
    match one_off.kind(name) {
        RunKind::Attached(_) | RunKind::Detached => true,
        RunKind::Scheduled => !has_to_wait(plan, &name.base()),
        // `hooks::plan` places these, in their order.
        RunKind::Hook(_) => false,
    }
}

/// Returns true while a run that the next one replaces is still stopping, its image awaits a
/// migration, or a move is about to stop services. Frequent runs would block that move.
fn has_to_wait(plan: &DeploymentPlan<'_, '_>, service: &ServiceName) -> bool {
    let deployment = plan.deployment;
    let stage = deployment.update().before_start(deployment, service);

    stage.is_some()
        || deployment.move_hold.is_some()
        || plan
            .state
            .is_moving(&deployment.name, TransferStage::Loading)
        || deployment
            .runs_of(service)
            .filter(|run| run.is_over)
            .filter_map(|run| deployment.replicas.get(&run.replica))
            .any(|replica| !replica.has_ended() && !is_gone(plan.state, replica))
}

/// Returns true if none of a deployment's one-off containers needs a step until something changes.
pub(super) fn are_at_rest(state: &ClusterState, deployment: &Deployment) -> bool {
    deployment.one_offs.iter().all(|(name, one_off)| {
        let replica = deployment.replicas.get(&one_off.replica);
        replica.is_some_and(|replica| {
            replica.phase == Phase::Active
                && expires_at(deployment, one_off, replica).is_none()
                && !is_over(state, deployment, name, one_off)
                && (!state.is_lost(&replica.node) || is_kept(state, one_off, replica))
        })
    })
}

/// Returns the times at which exited one-off containers expire, and hooks time out.
pub(super) fn expiries(deployment: &Deployment) -> impl Iterator<Item = Timestamp> {
    let all = deployment.one_offs.values();
    all.filter_map(|one_off| {
        let replica = deployment.replicas.get(&one_off.replica)?;
        expires_at(deployment, one_off, replica)
    })
}

fn expires_at(deployment: &Deployment, one_off: &OneOff, replica: &Replica) -> Option<Timestamp> {
    let ttl = match one_off.kind(&replica.service) {
        RunKind::Attached(_) => ORPHAN_TTL,
        RunKind::Detached => DETACHED_TTL,
        RunKind::Scheduled => return None,
        RunKind::Hook(_) if !replica.has_ended() => return deployment.hook_deadline(replica),
        RunKind::Hook(_) => HOOK_TTL,
    };

    replica.has_ended().then(|| replica.seen_at + ttl)
}

/// Returns true for a run whose record is kept while its node is lost, since its container will
/// still exist when the node returns. An attached client waits only for a slow engine.
fn is_kept(state: &ClusterState, one_off: &OneOff, replica: &Replica) -> bool {
    let is_member = state.nodes.contains_key(&replica.node);
    let is_awaited = match one_off.kind(&replica.service) {
        RunKind::Attached(_) => runs_behind_slow_engine(state, replica),
        RunKind::Detached | RunKind::Scheduled | RunKind::Hook(_) => true,
    };

    is_awaited && !replica.is_stopped() && is_member
}

fn is_over(
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
    one_off: &OneOff,
) -> bool {
    let is_unneeded = || match one_off.kind(name) {
        // No client can be attached through an unreachable node. The state of its engine is
        // irrelevant.
        RunKind::Attached(attendant) => {
            let condition = state.nodes.get(attendant).map(|node| node.condition);
            condition != Some(NodeCondition::Reachable)
        }
        RunKind::Detached => {
            let detached = deployment.one_offs.values().filter(|run| run.is_detached);
            is_superseded(deployment, detached, one_off)
        }
        RunKind::Hook(_) => hooks::is_unneeded(deployment, name, one_off),
        RunKind::Scheduled => {
            let service = name.base();
            let spec = deployment.spec().services.get(&service);
            let is_scheduled = spec.is_some_and(ServiceSpec::is_triggered);
            !is_scheduled || is_superseded(deployment, deployment.runs_of(&service), one_off)
        }
    };
    one_off.is_over || is_unneeded()
}

/// Returns true for a finished run once [`KEPT_RUNS`] later ones of `runs` have finished too.
fn is_superseded<'a>(
    deployment: &Deployment,
    runs: impl Iterator<Item = &'a Arc<OneOff>>,
    one_off: &OneOff,
) -> bool {
    let has_ended = |one_off: &OneOff| {
        let replica = deployment.replicas.get(&one_off.replica);
        replica.is_some_and(|replica| replica.has_ended())
    };
    let later = runs.filter(|run| run.number > one_off.number && has_ended(run));
    has_ended(one_off) && later.count() >= KEPT_RUNS
}
