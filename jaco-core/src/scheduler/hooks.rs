//! Decides when and where the containers of `pre_start` and `verify` run.

use std::collections::BTreeSet;

use super::deployment_plan::DeploymentPlan;
use super::waiting::{Dependencies, moving_dependency};
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::one_off::OneOff;
use crate::cluster::update::{HookRun, UpdateRecord};
use crate::id::{HookKind, NodeName, ServiceName};
use crate::manifest::spec::{ServiceKind, ServiceSpec};
use crate::placement::{place, place_despite_drain};

/// Places the next hook that is ready. One per plan, so that the next plan sees it running.
pub(super) fn plan(plan: &mut DeploymentPlan<'_, '_>) {
    let deployment = plan.deployment;
    let record = deployment.update();
    if record.open_data_stage().is_some() || plan.has_transfer() {
        return;
    }

    let mut services = BTreeSet::new();
    let next_of_each = record
        .hooks
        .iter()
        .filter(|run| !run.has_passed() && services.insert(&run.service));

    for run in next_of_each {
        let Some((name, one_off)) = deployment.one_offs.get_key_value(&run.key()) else {
            continue;
        };

        if !one_off.is_placed
            && is_ready(deployment, record, run)
            && plan.addressable(&one_off.spec) > 0
            && let Some(node) = reserve_node(plan, name, &one_off.spec)
        {
            plan.place(name, &one_off.spec, node);
            return;
        }
    }
}

fn is_ready(deployment: &Deployment, record: &UpdateRecord, run: &HookRun) -> bool {
    let services = &deployment.spec().services;
    let service = &services[&run.service];
    if run.outcome.is_some()
        || !Dependencies::of(deployment, service).are_met()
        || moving_dependency(deployment, &run.service).is_some_and(|other| {
            run.kind == HookKind::PreStart
                || deployment.spec().needed_by(&run.service).contains(other)
        })
    {
        return false;
    }

    match run.kind {
        HookKind::PreStart
            if deployment.has_lost_migration(&run.service)
                && !has_its_data(deployment, &run.service) =>
        {
            false
        }
        // Services that share an anchor have the same migration, which must not race with itself.
        HookKind::PreStart => deployment.running_steps().all(|step| {
            let other = record
                .hooks
                .iter()
                .find(|other| other.key() == step.service);
            other.is_some_and(|other| {
                services[&other.service].container.image != service.container.image
            })
        }),
        HookKind::Verify => {
            let replicas = Vec::from_iter(deployment.replicas_of(&run.service));
            let is_up = |replica: &Replica| replica.is_serving() || replica.is_done(service);

            replicas
                .iter()
                .all(|replica| deployment.is_up_to_date(replica))
                && replicas.iter().any(|replica| is_up(replica))
                && awaited_by_verify(deployment, &run.service).is_none()
        }
    }
}

/// Returns true if the services with the data of a step are serving. `depends_on` does not wait for
/// a stopped service.
fn has_its_data(deployment: &Deployment, owner: &ServiceName) -> bool {
    let spec = deployment.spec();

    spec.used_by_migration(owner)
        .into_iter()
        .filter(|name| {
            let service = &spec.services[*name];
            service.is_stateful()
                && !service.is_triggered()
                && deployment.declared_replicas(name) > Some(0)
        })
        .all(|name| {
            deployment
                .replicas_of(name)
                .any(|replica| replica.is_serving() || replica.has_completed())
        })
}

/// Returns a changed service that is not in place yet, if `name` has no rollout of its own. Its
/// `verify` then tests the others, and would pass on their old version.
pub(super) fn awaited_by_verify<'a>(
    deployment: &'a Deployment,
    name: &ServiceName,
) -> Option<&'a ServiceName> {
    let healthy = deployment.revisions.get(&deployment.ran_whole?)?;
    if deployment.is_rolling_out(name) {
        return None;
    }

    let spec = deployment.spec();
    let (awaited, _) = spec.services.iter().find(|(other, service)| {
        let is_in_place = deployment.replicas_of(other).any(|replica| {
            let serves = service.kind == ServiceKind::Service && replica.is_serving();
            deployment.is_up_to_date(replica) && (serves || replica.is_done(service))
        });
        let is_due = service.replicas > 0 && spec.changes_service(&healthy.spec, other);

        *other != name && (deployment.is_rolling_out(other) || is_due && !is_in_place)
    })?;
    Some(awaited)
}

/// Chooses the node of a hook. One with volumes runs where a replica of its service has them.
fn reserve_node<'a>(
    plan: &mut DeploymentPlan<'a, '_>,
    name: &'a ServiceName,
    hook: &'a ServiceSpec,
) -> Option<NodeName> {
    let demand = plan.demand(name, hook, 1);
    if !hook.is_stateful() {
        return place(&demand, plan.occupancy).pop();
    }

    // In a service that stops first, a new replica is placed only after the old one is gone.
    let deployment = plan.deployment;
    let service = name.base();
    let runs_alone = deployment
        .spec()
        .stops_for_pre_start(&deployment.spec().services[&service]);
    let replica = deployment
        .replicas_of(&service)
        .filter(|replica| replica.phase == Phase::Active)
        .filter(|replica| !runs_alone || deployment.is_up_to_date(replica))
        .find(|replica| place_despite_drain(&demand, &replica.node, plan.occupancy))?;

    Some(replica.node.clone())
}

/// Returns true for a hook that no revision waits for. A step that has begun is left to finish,
/// because an interrupted migration leaves the data half changed.
pub(super) fn is_unneeded(deployment: &Deployment, name: &ServiceName, one_off: &OneOff) -> bool {
    let Some(replica) = deployment.replicas.get(&one_off.replica) else {
        return false;
    };
    let is_awaited = deployment
        .update()
        .hooks
        .iter()
        .any(|run| run.key() == *name && run.outcome.is_none());
    let may_stop = match replica.state() {
        ReplicaState::Completed | ReplicaState::Failed => false,
        ReplicaState::Pulling => true,
        ReplicaState::Pending if replica.observed.cause.is_some() => true,
        _ => name.hook_kind() == Some(HookKind::Verify),
    };

    !is_awaited && may_stop
}
