//! Applies `jaco rollout promote`, `jaco rollout abort` and `jaco rollback --data`.

use std::sync::Arc;

use super::{lifecycle as rollouts, reverts, rollbacks, updates};
use crate::access::decide::events::record;
use crate::access::entry::EntryCaller;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Cause, Deployment, Phase, ReplicaState};
use crate::cluster::kept_variables::{RenewedFiles, RollbackTarget};
use crate::cluster::queries::expected_revision;
use crate::cluster::resizing::RollbackScope;
use crate::cluster::restore_options::RestoreOptions;
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::cluster::update::DataStage;
use crate::cluster::update_action::UpdateAction;
use crate::cluster::volume_copies::Transfer;
use crate::deployments::decide::{deploy, releases, source_drift};
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentName, Identity, ServiceName};
use crate::manifest::Bundle;
use crate::manifest::spec::DeploymentSpec;
use crate::volumes::decide::{hooks, transfers, update_data};
use crate::volumes::undo;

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
        UpdateAction::RollBackRelease { from, to } => {
            require_current(&deployment, from)?;
            rollbacks::run(state, caller, name, to, RollbackScope::Release, None)?;
        }
        UpdateAction::Abort => abort(state, &caller.identity, &deployment)?,
        UpdateAction::RollBackData(to, risks) => {
            roll_back(state, caller, &deployment, to, risks, None)?;
        }
    }

    let revision = state.deployment(name)?.current;
    Ok(Outcome::Revision {
        deployment: name.clone(),
        revision,
        changed: revision != deployment.current || action != UpdateAction::Abort,
    })
}

/// Applies a rollback whose files have [the current variables](crate::cluster::kept_variables).
pub(crate) fn roll_back_renewed(
    state: &mut ClusterState,
    caller: &EntryCaller,
    bundle: &Arc<Bundle>,
    spec: &Arc<DeploymentSpec>,
    target: RollbackTarget,
) -> Applied {
    let name = &spec.name;
    let deployment = Arc::clone(deploy::live(state, name)?);
    let files = RenewedFiles {
        bundle: expected_revision::check(state, name, bundle)?,
        spec: Arc::clone(spec),
    };

    let RollbackTarget::Data(to, risks) = target else {
        let to = target.revision();
        return rollbacks::run(state, caller, name, to, target.scope(), Some(&files));
    };

    roll_back(state, caller, &deployment, to, risks, Some(&files))?;
    Ok(Outcome::Revision {
        deployment: name.clone(),
        revision: state.deployment(name)?.current,
        changed: true,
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
    if deployment
        .update()
        .data
        .as_ref()
        .is_some_and(|data| data.is_restore && data.is_running())
    {
        return Err(refused(format!(
            "the data of {name} is being restored; `jaco volume cancel` gives that up"
        ))
        .of_kind(ErrorKind::TransferRunning));
    }

    let mut changed = deployment.clone();
    fail_stages(&mut changed, &reason);
    take_partial_restore(&mut changed);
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
            reverts::run(state, name, &service, started_at, &Cause::plain(&reason));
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

/// Returns the partial restore, which then no longer blocks other revisions.
fn take_partial_restore(deployment: &mut Deployment) -> Option<DataStage> {
    let partial = deployment.partial_restore()?;

    deployment.change_update(deployment.current, |record| {
        if let Some(data) = &mut record.data {
            data.overwritten.clear();
        }
    });
    Some(partial)
}

fn roll_back(
    state: &mut ClusterState,
    caller: &EntryCaller,
    deployment: &Deployment,
    to: u64,
    risks: RestoreOptions,
    renewed: Option<&RenewedFiles>,
) -> Result<(), Error> {
    let name = &deployment.name;
    let restores = undo::plan(state, deployment, to, risks)?;

    let mut released = deployment.clone();
    let earlier = take_partial_restore(&mut released).unwrap_or_default();

    state.deployments.insert(name.clone(), Arc::new(released));
    rollbacks::run(state, caller, name, to, RollbackScope::Data, renewed)?;
    source_drift::after_data_rollback(state, name);

    let mut changed = Deployment::clone(state.deployment(name)?);
    let mut held = update_data::changed_services(changed.spec(), deployment.spec());
    held.extend(changed.rollouts.keys().cloned());
    held.extend(earlier.held);
    let stage = DataStage {
        is_restore: true,
        base: to,
        revision: changed.current,
        index: state.index,
        pending: restores
            .iter()
            .flat_map(Transfer::names)
            .map(str::to_owned)
            .collect(),
        held,
        overwritten: earlier.overwritten,
        ..DataStage::default()
    };
    changed.change_update(changed.current, |record| record.data = Some(stage));
    hooks::verify_restored_data(&mut changed, to);
    state.deployments.insert(name.clone(), Arc::new(changed));

    restores
        .iter()
        .try_for_each(|restore| transfers::begin(state, &caller.identity, restore))
}
