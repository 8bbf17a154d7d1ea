//! Starts and ends one-off containers: attached ones (`jaco run`) and scheduled runs.

use std::sync::Arc;

use super::deploy::{live, may_run};
use crate::access::decide::events::record;
use crate::access::entry::EntryCaller;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Deployment, service_not_found};
use crate::cluster::one_off::{MAX_ONE_OFFS, OneOff, OneOffRequest};
use crate::cluster::queries::stranded::runs_behind_slow_engine;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::manifest::schedule::Concurrency;
use crate::time::Timestamp;

/// Starts a one-off container of a service. The caller needs the rights that the service requires.
///
/// # Errors
///
/// `deployment_not_found`, `service_not_found`, `permission_denied`, or `validation_failed` if the
/// deployment has too many one-off containers.
pub(crate) fn begin(
    state: &mut ClusterState,
    caller: &EntryCaller,
    (name, service): (&DeploymentName, &ServiceName),
    wanted: &OneOffRequest,
    attendant: &NodeName,
) -> Applied {
    let mut deployment = runnable(state, caller, name, service)?;
    let attended = deployment.one_offs.values();
    let attended = attended.filter(|one_off| one_off.attendant.is_some());
    if attended.count() >= MAX_ONE_OFFS {
        let message = format!(
            "deployment \"{name}\" already has {MAX_ONE_OFFS} one-off containers, the maximum"
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message));
    }

    // The new version may not fit the data yet, or may never be promoted.
    let is_held = deployment.canary_share(service).is_some()
        || deployment
            .update()
            .before_start(&deployment, service)
            .is_some();
    let revision = match deployment.previous_version(service) {
        Some((_, serving)) if is_held && deployment.is_rolling_out(service) => {
            may_run(state, &serving.spec, service, &caller.rights)?;
            serving.number
        }
        _ => deployment.current,
    };

    let changed = Arc::make_mut(&mut deployment);
    changed.ground = state.index;
    let replica = add(changed, revision, service, wanted, Some(attendant.clone()))?;
    Ok(store_run(state, caller, deployment, replica))
}

/// Starts a run of a scheduled service immediately.
///
/// # Errors
///
/// `deployment_not_found`, `service_not_found`, `permission_denied`, or `validation_failed` if the
/// service has no schedule or the run would overlap when that is forbidden.
pub(crate) fn run_now(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    service: &ServiceName,
) -> Applied {
    let mut deployment = runnable(state, caller, name, service)?;
    let changed = Arc::make_mut(&mut deployment);
    changed.ground = state.index;
    let replica = add_run(state, changed, service)?;
    Ok(store_run(state, caller, deployment, replica))
}

/// Returns the deployment if the caller may start a container of this service.
fn runnable(
    state: &ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    service: &ServiceName,
) -> Result<Arc<Deployment>, Error> {
    let deployment = Arc::clone(live(state, name)?);
    let spec = deployment.spec();
    if !spec.services.contains_key(service) {
        return Err(service_not_found(spec, service));
    }
    if spec.services[service]
        .triggers
        .is_some_and(|job| job.forbids_manual)
    {
        let message = format!("{service} has `manual: false`, and runs only on its schedule");
        return Err(Error::invalid("service", message));
    }
    may_run(state, spec, service, &caller.rights)?;
    Ok(deployment)
}

/// Stores a deployment with its new one-off container, and records the audit event.
fn store_run(
    state: &mut ClusterState,
    caller: &EntryCaller,
    deployment: Arc<Deployment>,
    replica: ReplicaId,
) -> Outcome {
    let name = deployment.name.clone();
    state.deployments.insert(name.clone(), deployment);
    let payload: &[(&str, &dyn std::fmt::Display)] =
        &[("deployment", &name), ("replica", &replica)];
    record(state, &caller.identity, EventType::Run, payload);
    Outcome::OneOff { replica }
}

/// Starts a scheduled run that is due, unless its service is stopped or an earlier run blocks it.
pub(super) fn run_due(
    state: &mut ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
    until: Timestamp,
    begins: bool,
) {
    let Some(mut deployment) = state.deployments.get(name).cloned() else {
        return;
    };
    let changed = Arc::make_mut(&mut deployment);
    if let Some(begun) = changed.scheduled.get_mut(service) {
        *begun = until;
        if begins && !changed.is_stopped(service) {
            // Skip the run if the concurrency policy rejects it.
            drop(add_run(state, changed, service));
        }
        state.deployments.insert(name.clone(), deployment);
    }
}

/// Marks a one-off container as no longer needed. If it was never placed, removes it immediately.
pub(crate) fn end(state: &mut ClusterState, name: &DeploymentName, id: &ReplicaId) -> Applied {
    let index = state.index;
    if let Some(deployment) = state.deployments.get_mut(name) {
        let deployment = Arc::make_mut(deployment);
        deployment.ground = index;
        end_all(deployment, |one_off| one_off.replica == *id);
    }
    Ok(Outcome::Done)
}

fn end_all(deployment: &mut Deployment, matches: impl Fn(&OneOff) -> bool) {
    let all = deployment.one_offs.iter();
    let matching = all.filter(|(_, one_off)| matches(one_off));
    let matching: Vec<ServiceName> = matching.map(|(name, _)| name.clone()).collect();
    for name in matching {
        match deployment.one_offs.get_mut(&name) {
            Some(one_off) if one_off.is_placed => Arc::make_mut(one_off).is_over = true,
            _ => drop(deployment.one_offs.remove(&name)),
        }
    }
}

fn add_run(
    state: &ClusterState,
    deployment: &mut Deployment,
    service: &ServiceName,
) -> Result<ReplicaId, Error> {
    let invalid = |message: String| Err(Error::new(ErrorCode::ValidationFailed, message));
    let spec = deployment.spec().services.get(service);
    let concurrency = spec.and_then(|spec| match &spec.schedule {
        Some(schedule) => Some(schedule.concurrency),
        None => spec.triggers.map(|_| Concurrency::Forbid),
    });
    let Some(concurrency) = concurrency else {
        return invalid(format!(
            "service \"{service}\" has no schedule; use `jaco run` without --now"
        ));
    };
    let has_ended = |one_off: &OneOff| {
        let replica = deployment.replicas.get(&one_off.replica);
        one_off.is_placed && replica.is_none_or(|replica| replica.has_ended())
    };
    let open = deployment.runs_of(service);
    let open: Vec<_> = open.filter(|run| !run.is_over && !has_ended(run)).collect();
    // A stateful run is never considered lost: the next run would have to wait for its node anyway.
    let is_lost = |run: &OneOff| {
        let replica = deployment.replicas.get(&run.replica);
        !run.spec.mounts_its_host()
            && replica.is_some_and(|replica| {
                let still_runs = runs_behind_slow_engine(state, replica);
                state.is_lost(&replica.node) && !still_runs
            })
    };
    let ids = |runs: &mut dyn Iterator<Item = &&Arc<OneOff>>| -> Vec<ReplicaId> {
        runs.map(|run| run.replica.clone()).collect()
    };
    let lost = ids(&mut open.iter().filter(|run| is_lost(run)));
    let running = ids(&mut open.iter().filter(|run| !is_lost(run)));
    let unplaced = open.iter().find(|run| !run.is_placed);
    if let (Concurrency::Allow, Some(run)) = (concurrency, unplaced) {
        return invalid(format!("{} has not started yet", run.replica));
    }
    match concurrency {
        Concurrency::Forbid if !running.is_empty() => {
            let id = &running[0];
            return invalid(format!("{id} is still running, and runs must not overlap"));
        }
        Concurrency::Allow if running.len() >= MAX_ONE_OFFS => {
            return invalid(format!(
                "{MAX_ONE_OFFS} runs of \"{service}\" are still running"
            ));
        }
        Concurrency::Replace => end_all(deployment, |it| running.contains(&it.replica)),
        Concurrency::Forbid | Concurrency::Allow => {}
    }
    end_all(deployment, |it| lost.contains(&it.replica));
    add(
        deployment,
        deployment.current,
        service,
        &OneOffRequest::default(),
        None,
    )
}

fn add(
    deployment: &mut Deployment,
    revision: u64,
    service: &ServiceName,
    wanted: &OneOffRequest,
    attendant: Option<NodeName>,
) -> Result<ReplicaId, Error> {
    let Some(spec) = deployment.revisions[&revision].spec.services.get(service) else {
        return Err(service_not_found(deployment.spec(), service));
    };
    let mut spec = wanted.spec(spec);
    spec.container.stdin_open = attendant.is_some();
    deployment.last_one_off += 1;
    let number = deployment.last_one_off;
    let replica = ReplicaId::new(format!("{}-{service}-run{number}", deployment.name));
    let one_off = OneOff {
        number,
        replica: replica.clone(),
        revision,
        spec,
        terminal: wanted.terminal,
        attendant,
        is_placed: false,
        is_over: false,
    };
    let key = service.one_off(number);
    deployment.one_offs.insert(key, Arc::new(one_off));
    Ok(replica)
}
