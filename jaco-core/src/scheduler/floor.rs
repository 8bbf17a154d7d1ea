//! A safety check that keeps the scheduler from taking a service below its minimum of `replicas -
//! parallelism`. It shares no code with the planner.
//!
//! Invariant (`tests/scheduler/minimum_replicas_props.rs`): for any plan, the steps that pass keep
//! every service at or above its minimum.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::command::Step;
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::node::NodeCondition;
use crate::cluster::queries::succession::successor;
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, ReplicaId, ServiceName};
use crate::manifest::spec::{Placement, ServiceKind, ServiceSpec};
use crate::time::Timestamp;

/// Minimum time between two reports that the same service is held.
const REPORT_INTERVAL: Duration = Duration::from_secs(600);

/// Removes the steps that would take a service below its minimum, and adds a [`Step::Hold`] for
/// each such service that was not reported recently.
pub fn guard(state: &ClusterState, steps: Vec<Step>, now: Timestamp) -> Vec<Step> {
    let mut taken: BTreeMap<(&DeploymentName, &ServiceName), Vec<&ReplicaId>> = BTreeMap::new();
    for step in &steps {
        let Some((name, id)) = replica_removed_by(step) else {
            continue;
        };
        let Some(deployment) = state.deployments.get(name) else {
            continue;
        };
        if let Some(replica) = deployment.replicas.get(id) {
            // Count replicas of a renamed service toward its successor.
            let service = successor(deployment, replica).unwrap_or(&replica.service);
            taken.entry((name, service)).or_default().push(id);
        }
    }
    let mut holds = Vec::new();
    for ((name, service), gone) in &taken {
        if let Some((running, floor)) = floor_violation(state, name, service, gone) {
            let hold = Step::Hold {
                deployment: (*name).clone(),
                service: (*service).clone(),
                running,
                floor,
            };
            let ids: Vec<ReplicaId> = gone.iter().map(|id| (*id).clone()).collect();
            holds.push((hold, ids, should_report(state, name, service, now)));
        }
    }
    let mut passed = steps;
    for (hold, held, should_report) in holds {
        passed.retain(|step| replica_removed_by(step).is_none_or(|(_, id)| !held.contains(id)));
        passed.extend(should_report.then_some(hold));
    }
    passed
}

/// Returns the replica that a step stops or takes out of routing.
fn replica_removed_by(step: &Step) -> Option<(&DeploymentName, &ReplicaId)> {
    match step {
        Step::Drain {
            deployment,
            replica,
        }
        | Step::Stop {
            deployment,
            replica,
        }
        | Step::Relocate {
            deployment,
            replica,
            ..
        } => Some((deployment, replica)),
        _ => None,
    }
}

/// Returns the running and minimum counts if removing `gone` would leave too few replicas. Removing
/// replicas that are not running is always allowed.
fn floor_violation(
    state: &ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
    gone: &[&ReplicaId],
) -> Option<(usize, usize)> {
    let deployment = state.deployments.get(name)?;
    let spec = deployment.spec().services.get(service)?;
    if deployment.deleting || !has_floor(spec) {
        return None;
    }
    let replicas = deployment.replicas.values();
    let running = replicas.filter(|r| successor(deployment, r) == Some(service) && runs(state, r));
    let (taken, kept): (Vec<_>, Vec<_>) = running.partition(|r| gone.contains(&&r.id));
    let floor = floor(deployment, service, spec);
    (!taken.is_empty() && kept.len() < floor).then_some((kept.len(), floor))
}

/// Returns true if a service has a minimum. Global services follow the nodes, and jobs end.
fn has_floor(spec: &ServiceSpec) -> bool {
    spec.placement != Placement::Global && spec.kind == ServiceKind::Service
}

fn floor(deployment: &Deployment, service: &ServiceName, spec: &ServiceSpec) -> usize {
    let rollout = deployment.rollouts.get(service);
    let rolls_back = rollout
        .is_some_and(|rollout| rollout.is_rollback && rollout.status == RolloutStatus::InProgress);
    let parallelism = if rolls_back {
        spec.rollback.parallelism
    } else {
        spec.update.parallelism
    };
    match parallelism {
        // A parallelism of zero means all at once.
        0 => 0,
        some => spec.replicas.saturating_sub(some) as usize,
    }
}

/// Returns true for an active, running replica on a reachable node.
fn runs(state: &ClusterState, replica: &Replica) -> bool {
    let node = state.nodes.get(&replica.node);
    let there = node
        .is_some_and(|node| node.condition == NodeCondition::Reachable && node.engine().is_some());
    let seen = &replica.observed;
    there
        && replica.phase == Phase::Active
        && seen.generation == replica.generation
        && seen.state == ReplicaState::Running
}

fn should_report(
    state: &ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
    now: Timestamp,
) -> bool {
    let deployment = state.deployments.get(name);
    let reported = deployment.and_then(|deployment| deployment.held.get(service));
    reported.is_none_or(|at| now >= *at + REPORT_INTERVAL)
}
