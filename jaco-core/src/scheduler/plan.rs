//! Plans the steps for one deployment from its desired and observed state.
//!
//! Invariants (`tests/scheduler/plan_props.rs`):
//!
//! - After a plan is applied, the next one is empty until a node reports. The exceptions are one
//!   rebalancing move, and the steps that a removal or the end of a rollout unblocks.
//! - These steps never repeat or undo earlier ones.
//! - No service drops below its minimum.
//! - A stateful replica is never placed away from its data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::blocker::Blocker;
use super::converged::{Nodes, is_converged};
use super::deployment_plan::{DeploymentPlan, is_gone};
use super::service::{self, ServiceView};
use super::{barrier, hooks, one_off, ties};
use crate::cluster::command::Step;
use crate::cluster::deployment::{Deployment, Phase, Replica};
use crate::cluster::lineage::LineageRecord;
use crate::cluster::queries::succession::successor;
use crate::cluster::state::ClusterState;
use crate::id::{ReplicaId, ServiceName};
use crate::manifest::spec::{DeploymentSpec, NetworkMode, ServiceSpec};
use crate::placement::Occupancy;
use crate::time::Timestamp;

/// The planner's findings about one deployment.
pub(crate) struct PlanOutlook<'a> {
    pub(crate) blockers: BTreeMap<&'a ServiceName, Blocker<'a>>,
    /// True if the planner has no step to take.
    pub(crate) is_idle: bool,
}

/// Plans a deployment as the leader would, to find what holds its services back.
pub(crate) fn outlook<'a>(state: &'a ClusterState, deployment: &'a Deployment) -> PlanOutlook<'a> {
    if is_converged(&Nodes::of(state), deployment) && deployment.update().has_passed() {
        return PlanOutlook {
            blockers: BTreeMap::new(),
            is_idle: true,
        };
    }

    let mut steps = Vec::new();
    let mut occupancy = Occupancy::of(state);
    PlanOutlook {
        blockers: plan_deployment(state, deployment, state.clock, &mut occupancy, &mut steps),
        is_idle: steps.is_empty(),
    }
}

/// Appends the next steps for one deployment, and returns the blockers of its services.
pub(super) fn plan_deployment<'a>(
    state: &'a ClusterState,
    deployment: &'a Deployment,
    now: Timestamp,
    occupancy: &mut Occupancy,
    steps: &mut Vec<Step>,
) -> BTreeMap<&'a ServiceName, Blocker<'a>> {
    let mut blockers = BTreeMap::new();
    let first = steps.len();
    let plan = &mut DeploymentPlan::new(state, deployment, now, occupancy, steps);
    if deployment.deleting {
        plan_delete(plan);
        return blockers;
    }
    plan.occupancy.select_deployment(state, deployment);
    let spec = deployment.spec();
    let is_prepared =
        deployment.update().is_prepared() && deployment.running_migrations(state).is_empty();
    let mut by_service: BTreeMap<&ServiceName, Vec<&Arc<Replica>>> = BTreeMap::new();
    for replica in deployment.replicas.values() {
        match successor(deployment, replica) {
            Some(name) => by_service.entry(name).or_default().push(replica),
            None if replica.service.is_one_off() => {}
            // The old version needs its services until the new one can start.
            None if !is_prepared && replica.is_started() && !is_gone(state, replica) => {}
            None => remove_all(plan, std::iter::once(replica)),
        }
    }
    for (name, service) in in_placement_order(spec) {
        let replicas = by_service.remove(name).unwrap_or_default();
        let view = ServiceView::of(plan, name, service, replicas);
        blockers.extend(service::plan(&view, plan).map(|blocker| (name, blocker)));
    }
    for (name, one_off) in &deployment.one_offs {
        one_off::plan(name, one_off, plan);
    }
    hooks::plan(plan);
    // Keep only the rollback. The other steps target the revision that it replaces, whose replica
    // counts may be lower.
    let is_rollback = |step: &Step| matches!(step, Step::RollBack { .. });
    if let Some(i) = steps[first..].iter().position(is_rollback) {
        steps.swap(first, first + i);
        steps.truncate(first + 1);
    }
    blockers
}

/// Orders the services so that each comes after the one whose network it shares.
fn in_placement_order(spec: &DeploymentSpec) -> Vec<(&ServiceName, &ServiceSpec)> {
    let follows = |service: &ServiceSpec| matches!(service.network_mode, NetworkMode::Service(_));
    let mut services: Vec<_> = spec.services.iter().collect();
    services.sort_by_key(|(_, service)| follows(service));
    services
}

fn plan_delete(plan: &mut DeploymentPlan<'_, '_>) {
    let deployment = plan.deployment;

    // Dependents stop first, as with docker compose, so that they can finish their last writes.
    let present = deployment.replicas.values();
    let present = present.filter(|replica| !is_gone(plan.state, replica));
    let needed: BTreeSet<&ServiceName> = present
        .filter_map(|replica| deployment.spec().services.get(&replica.service))
        .flat_map(|service| service.depends_on.keys())
        .collect();

    let state = plan.state;
    let originals = originals(state, deployment);
    let is_due = |replica: &&Arc<Replica>| {
        let is_needed = replica.phase == Phase::Active && needed.contains(&replica.service);
        let awaits_siblings = is_gone(state, replica) && originals.contains(&replica.id);

        !is_needed && !awaits_siblings
    };
    remove_all(plan, deployment.replicas.values().filter(is_due));

    let mut replicas = deployment.replicas.values();
    if replicas.all(|replica| is_due(&replica) && is_gone(state, replica)) {
        plan.steps.push(Step::Finish {
            deployment: deployment.name.clone(),
        });
    }
}

/// Returns the replica with the oldest data of each service that has several.
fn originals<'a>(state: &ClusterState, deployment: &'a Deployment) -> BTreeSet<&'a ReplicaId> {
    let spec = deployment.spec();
    let lineage = LineageRecord::of(state, &deployment.name);

    spec.services
        .iter()
        .filter_map(|(name, service)| {
            let all = deployment.replicas.values();
            let replicas = Vec::from_iter(all.filter(|replica| replica.service == *name));

            Some(&ties::original(state, spec, service, &lineage, &replicas)?.id)
        })
        .collect()
}

fn remove_all<'a>(
    plan: &mut DeploymentPlan<'_, '_>,
    replicas: impl Iterator<Item = &'a Arc<Replica>>,
) {
    for replica in replicas {
        if is_gone(plan.state, replica) {
            plan.forget(replica);
        } else if replica.phase == Phase::Active {
            plan.retire(replica);
        } else if barrier::is_met(plan.state, replica, plan.now) {
            plan.stop(replica);
        }
    }
}
