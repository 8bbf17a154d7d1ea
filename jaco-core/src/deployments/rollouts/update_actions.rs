//! Applies `jaco rollout promote` and `jaco rollout abort`.

use std::sync::Arc;

use super::{lifecycle as rollouts, updates};
use crate::access::decide::events::record;
use crate::access::entry::EntryCaller;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Cause, CauseKind, Deployment, Phase, ReplicaState};
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::cluster::update_action::UpdateAction;
use crate::deployments::decide::{deploy, releases, source_drift};
use crate::deployments::way_back::reverts;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentName, Identity, ServiceName};

pub(crate) fn run(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    action: UpdateAction,
) -> Applied {
    let deployment = Arc::clone(deploy::live(state, name)?);

    match action {
        UpdateAction::Promote => promote(state, &caller.identity, &deployment)?,
        UpdateAction::PromoteRevision(expected) => {
            require_current(&deployment, expected)?;
            promote(state, &caller.identity, &deployment)?;
        }
        UpdateAction::Abort => abort(state, &caller.identity, &deployment)?,
    }

    let revision = state.deployment(name)?.current;
    Ok(Outcome::Revision {
        deployment: name.clone(),
        revision,
        changed: revision != deployment.current || action != UpdateAction::Abort,
    })
}

fn require_current(deployment: &Deployment, expected: u64) -> Result<(), Error> {
    let Deployment { name, current, .. } = deployment;
    if expected == *current {
        return Ok(());
    }

    Err(refused(format!(
        "{name} is at revision {current}, not {expected}; see `jaco history {name}`"
    ))
    .of_kind(ErrorKind::RevisionChanged))
}

fn refused(message: String) -> Error {
    Error::new(ErrorCode::ValidationFailed, message).with("field", "rollout")
}

fn promote(state: &mut ClusterState, by: &Identity, deployment: &Deployment) -> Result<(), Error> {
    let name = &deployment.name;
    let mut canaries = deployment.update().canaries.clone();
    canaries.retain(|service, _| deployment.is_rolling_out(service));
    if canaries.is_empty() {
        return Err(refused(format!(
            "no canary of {name} waits for promotion; see `jaco rollout status {name}`"
        )));
    }

    for service in canaries.keys() {
        rollouts::promote(state, by, name, service);
    }
    Ok(())
}

fn abort(state: &mut ClusterState, by: &Identity, deployment: &Deployment) -> Result<(), Error> {
    let name = &deployment.name;
    let reason = format!("aborted by {by}");
    if deployment.is_restoring() {
        return Err(refused(format!(
            "the data of {name} is being restored; `jaco volume cancel` gives that up"
        ))
        .of_kind(ErrorKind::TransferRunning));
    }

    let mut changed = deployment.clone();
    fail_stages(&mut changed, &reason);
    changed.take_partial_restore();
    updates::fail_late_stages(state, &mut changed);

    let mut open = Vec::new();
    for (service, rollout) in &mut changed.rollouts {
        if !rollout.is_rollback && rollout.is_open() {
            rollout.status = RolloutStatus::InProgress;
            open.push((rollout.restarts, service.clone(), rollout.started_at));
        }
    }

    // The first abort lets a job finish, as a rollback does. A job has no rollout, so an update of
    // nothing else gets one to fail.
    if open.is_empty()
        && changed
            .replicas
            .values()
            .any(|job| changed.is_migrating(job))
    {
        match updated_job(&changed) {
            Some((job, from)) => {
                changed
                    .rollouts
                    .insert(job.clone(), rollouts::new(from, state.clock));
                open.push((false, job, state.clock));
            }
            None => stop_jobs(&mut changed),
        }
    }
    if open.is_empty() && changed == *deployment {
        return Err(refused(format!(
            "no update of {name} is in progress; `jaco rollback {name}` undoes the \
             last one"
        )));
    }

    changed.ground = state.index;
    state.deployments.insert(name.clone(), Arc::new(changed));
    record(
        state,
        by,
        EventType::RolloutAborted,
        &[("deployment", name), ("reason", &reason)],
    );

    // One rollback covers all services. Restarts have no revision to return to, and only pause.
    open.sort();
    for (_, service, started_at) in open {
        if state.deployment(name)?.current == deployment.current {
            let cause = Cause {
                kind: Some(CauseKind::Aborted),
                ..Cause::plain(&reason)
            };
            reverts::run(
                state,
                name,
                &service,
                started_at,
                &cause,
                reverts::RevertTrigger::Abort,
            );
        }
    }

    if state.deployment(name)?.current != deployment.current {
        source_drift::after_manual_rollback(state, name);
        if state.deployment(name)?.release().files != deployment.release().files {
            releases::hold_updates(state, name, true);
        }

        if let Some(reverted) = state.deployments.get_mut(name).map(Arc::make_mut) {
            reverted.change_update(reverted.current, |record| {
                record.aborted_by = Some(by.clone());
            });
        }
    }
    Ok(())
}

/// Fails the stages that have not ended, and stops the steps of all revisions.
fn fail_stages(deployment: &mut Deployment, reason: &str) {
    deployment.change_update(deployment.current, |record| {
        for run in &mut record.hooks {
            run.outcome.get_or_insert_with(|| Err(reason.to_owned()));
        }
        if let Some(data) = record.data.as_mut().filter(|data| data.is_running()) {
            data.failure = Some(reason.to_owned());
        }
    });

    for step in Vec::from_iter(deployment.running_steps().cloned()) {
        if let Some(one_off) = deployment.one_offs.get_mut(&step.service) {
            Arc::make_mut(one_off).is_over = true;
        }
    }
}

/// Returns a running migration job that an update has changed, with the revision to return to.
fn updated_job(deployment: &Deployment) -> Option<(ServiceName, u64)> {
    deployment
        .replicas
        .values()
        .filter(|job| deployment.is_migrating(job) && !deployment.skips_job(&job.service))
        .find_map(|job| {
            Some((
                job.service.clone(),
                deployment.previous_version(&job.service)?.1.number,
            ))
        })
}

/// Stops the migration jobs that still run.
fn stop_jobs(deployment: &mut Deployment) {
    let mut jobs = Vec::from_iter(deployment.replicas.values().cloned());
    jobs.retain(|job| deployment.is_migrating(job));

    for job in &jobs {
        let is_skipped = deployment.skips_job(&job.service) && !deployment.is_up_to_date(job);
        let stopped = Arc::make_mut(&mut deployment.replicas[&job.id]);

        // Without a record of the job, the scheduler would run its old version.
        if is_skipped {
            stopped.observed.state = ReplicaState::Failed;
        } else {
            stopped.phase = Phase::Stopping;
        }
    }

    rollouts::settle_jobs(deployment);
}
