//! Starts and ends one-off containers: those of `jaco run`, and scheduled runs.

use std::sync::Arc;

use super::deploy::{live, may_run};
use crate::access::decide::events::record;
use crate::access::entry::EntryCaller;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Deployment, service_not_found};
use crate::cluster::one_off::{MAX_ONE_OFFS, OneOff, OneOffRequest, RunKind};
use crate::cluster::queries::stranded::runs_behind_slow_engine;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, NodeName, ReplicaId, ServiceName};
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
    attendant: Option<&NodeName>,
) -> Applied {
    let mut deployment = runnable(state, caller, name, service)?;
    let open = deployment
        .one_offs
        .values()
        .filter(|run| run.is_manual() && !deployment.has_run_ended(run));
    if open.count() >= MAX_ONE_OFFS {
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
    let run = add(changed, revision, service, wanted)?;
    run.spec.container.stdin_open = attendant.is_some();
    run.is_detached = attendant.is_none();
    run.attendant = attendant.cloned();

    let replica = run.replica.clone();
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

/// Stops a run that has no client. Its log stays in the archive.
///
/// # Errors
///
/// `replica_not_found` unless the deployment has such a run.
pub(crate) fn cancel(
    state: &mut ClusterState,
    identity: &Identity,
    name: &DeploymentName,
    id: &ReplicaId,
) -> Applied {
    let deployment = live(state, name)?;
    let found = deployment.one_offs.iter().any(|(key, run)| {
        run.replica == *id && matches!(run.kind(key), RunKind::Detached | RunKind::Scheduled)
    });
    if !found {
        let message = format!("{name} has no detached or scheduled run {id}; see `jaco ps {name}`");
        return Err(Error::new(ErrorCode::ReplicaNotFound, message));
    }

    let payload: &[(&str, &dyn std::fmt::Display)] = &[("deployment", name), ("replica", id)];
    record(state, identity, EventType::RunCancel, payload);
    end(state, name, id)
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
    let timeout = spec.and_then(|spec| spec.schedule.as_ref()?.timeout);
    let Some(concurrency) = concurrency else {
        return invalid(format!(
            "service \"{service}\" has no schedule; use `jaco run` without --now"
        ));
    };
    let open = deployment.runs_of(service);
    let open: Vec<_> = open
        .filter(|run| !run.is_over && !deployment.has_run_ended(run))
        .collect();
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

    let wanted = OneOffRequest::default();
    let run = add(deployment, deployment.current, service, &wanted)?;
    run.timeout = timeout;
    Ok(run.replica.clone())
}

/// Adds a run without a client, and returns it.
fn add<'d>(
    deployment: &'d mut Deployment,
    revision: u64,
    service: &ServiceName,
    wanted: &OneOffRequest,
) -> Result<&'d mut OneOff, Error> {
    let Some(spec) = deployment.revisions[&revision].spec.services.get(service) else {
        return Err(service_not_found(deployment.spec(), service));
    };
    let mut spec = wanted.spec(spec);
    spec.container.stdin_open = false;
    deployment.last_one_off += 1;
    let number = deployment.last_one_off;
    let replica = ReplicaId::new(format!("{}-{service}-run{number}", deployment.name));
    let one_off = OneOff {
        number,
        replica,
        revision,
        spec,
        terminal: wanted.terminal,
        attendant: None,
        is_detached: false,
        timeout: None,
        is_placed: false,
        is_over: false,
    };
    let key = service.one_off(number);
    Ok(Arc::make_mut(
        deployment.one_offs.entry(key).or_insert(Arc::new(one_off)),
    ))
}
