//! Decides which [stages](crate::cluster::update) a new revision has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::lifecycle as rollouts;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Deployment, Phase, RevisionCause};
use crate::cluster::state::ClusterState;
use crate::cluster::update::{HookRun, OpenStage, UpdateRecord};
use crate::deployments::decide::{source_drift, tag_records};
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentKind, DeploymentName, HookKind, ServiceName};
use crate::manifest::annotations::ReleaseEdit;
use crate::manifest::spec::ServiceKind;
use crate::volumes::decide::{hooks, update_data};

/// Records the stages of the revision that was just created. `previous` is the deployment before
/// that, unless it is new.
///
/// # Errors
///
/// `validation_failed` if data is being restored, or is half restored.
pub(crate) fn begin(
    state: &mut ClusterState,
    name: &DeploymentName,
    previous: Option<&Deployment>,
) -> Result<(), Error> {
    let mut changed = Arc::clone(state.deployment(name)?);
    let deployment = Arc::make_mut(&mut changed);

    let before = previous
        .map(|previous| previous.update().clone())
        .unwrap_or_default();

    let mut earlier = match deployment.revision().cause {
        RevisionCause::Rollback(to) => deployment.revisions[&to].update.hooks.clone(),
        RevisionCause::Undelete(_) => Vec::new(),
        _ => before.hooks.clone(),
    };
    if previous.is_some_and(|previous| needs_all_verified(deployment, previous)) {
        earlier.retain(|run| run.kind != HookKind::Verify);
    }

    let hooks = if previous.is_some() && awaits_restore(state, deployment) {
        hooks::begin_restored(deployment, &earlier)
    } else {
        hooks::begin(deployment, &earlier)
    };
    let mut record = UpdateRecord {
        hooks,
        snapshot_ids: before.snapshot_ids.clone(),
        ..UpdateRecord::default()
    };

    if let Some(previous) = previous {
        record.followers = followers(deployment, previous, &record.hooks);
        record.canaries = canaries(deployment, previous, &before);
        record.data = update_data::begin(state, deployment, previous, &record.hooks)?;
        add_rollouts(state, deployment, &record);
    } else {
        // Data outlives a deletion, and may lack the migrations of this release.
        if !deployment.migrated.external.is_empty() {
            record.followers = deployment.spec().followers(&pending_owners(&record.hooks));
        }
        record.data = update_data::begin_after_deletion(state, deployment, &record.hooks);
    }

    if !deployment.rollouts.is_empty() {
        record.overlapping = unpaced_rollouts(deployment);
    }

    deployment.change_update(deployment.current, |stored| *stored = record);
    tag_records::inherit(deployment, previous);
    source_drift::after_revision(state, deployment);
    state.deployments.insert(name.clone(), changed);
    Ok(())
}

/// Returns true if services that have not changed must be verified again. A frontend can break with
/// its API, and a rehearsal ends with a restart of the old version on the new data.
fn needs_all_verified(deployment: &Deployment, previous: &Deployment) -> bool {
    let spec = deployment.spec();
    let mut services = spec.services.keys().chain(previous.spec().services.keys());

    match deployment.revision().cause {
        RevisionCause::Restart(_) => deployment.name.kind() == DeploymentKind::Rehearsal,
        _ => {
            deployment.revision().is_update()
                && services.any(|name| spec.changes_service(previous.spec(), name))
        }
    }
}

/// Gives each service with an open stage or a changed route a rollout, even if it has no replica to
/// replace. Only a rollout can take the deployment back.
///
/// The `verify` of an unchanged service runs after all rollouts. These may wait for the rollout of
/// that service, so it gets one only in [`fail_late_stages`].
fn add_rollouts(state: &ClusterState, deployment: &mut Deployment, record: &UpdateRecord) {
    let Some(from) = deployment
        .ran_whole
        .filter(|_| !deployment.is_rolled_back())
    else {
        return;
    };

    for (name, service) in &Arc::clone(deployment.spec()).services {
        if service.kind != ServiceKind::Service || deployment.is_rolling_out(name) {
            continue;
        }

        let mut rollout = rollouts::new(from, state.clock);
        let is_held =
            record.canaries.contains_key(name) || record.before_start(deployment, name).is_some();

        let is_unwatched = is_interrupted(deployment, name) || starts_new_version(deployment, name);

        let rerouted = deployment.rerouted_ports(name);
        if !rerouted.is_empty() {
            rollout.silent_ports = &rollouts::silent_ports(deployment, name) - &rerouted;
        } else if !(is_held || is_unwatched) {
            let verify = record.before_end(deployment, name);
            if verify.is_none_or(|stage| !stage.has_failed()) {
                continue;
            }
        }
        deployment.rollouts.insert(name.clone(), rollout);
    }
}

/// Returns true if an update or a secret has ended the rollout of a service whose version it keeps.
fn is_interrupted(deployment: &Deployment, name: &ServiceName) -> bool {
    let revision = deployment.revision();

    (revision.is_update() || matches!(revision.cause, RevisionCause::NewFile { .. }))
        && deployment.rollouts.contains_key(name)
        && deployment.previous_version(name).is_some()
        && deployment.spec().services[name].replicas > 0
}

/// Returns true if an update adds a service, or starts a new version while the old one is stopped
/// or a move or a restore has taken it down.
fn starts_new_version(deployment: &Deployment, name: &ServiceName) -> bool {
    let mut replicas = deployment.replicas_of(name);
    let is_down = replicas.all(|replica| replica.phase != Phase::Active);

    let healthy = deployment
        .ran_whole
        .and_then(|number| deployment.revisions.get(&number));
    let is_added = healthy.is_some_and(|healthy| !healthy.spec.services.contains_key(name));
    let replaced = deployment.previous_version(name);

    deployment.revision().is_update()
        && deployment.spec().services[name].replicas > 0
        && (is_added || replaced.is_some_and(|(old, _)| old.replicas == 0 || is_down))
}

/// Gives a rollout to each service whose `verify` has failed without one, for the scheduler to end.
pub(crate) fn fail_late_stages(state: &ClusterState, deployment: &mut Deployment) {
    let Some(from) = deployment
        .ran_whole
        .filter(|_| !deployment.is_rolled_back())
    else {
        return;
    };

    for run in deployment.update().hooks.clone() {
        if run.kind == HookKind::Verify
            && matches!(run.outcome, Some(Err(_)))
            && !deployment.has_open_rollout(&run.service)
        {
            deployment
                .rollouts
                .insert(run.service, rollouts::new(from, state.clock));
        }
    }
}

/// Stores the canaries of a revision that the leader doubts.
pub(crate) fn record_doubts(
    state: &mut ClusterState,
    name: &DeploymentName,
    revision: u64,
    doubted: &BTreeSet<ServiceName>,
    untried: &BTreeSet<ServiceName>,
) -> Applied {
    if let Some(deployment) = state.deployments.get_mut(name)
        && deployment.current == revision
    {
        Arc::make_mut(deployment).change_update(revision, |record| {
            record.doubted.clone_from(doubted);
            record.untried.clone_from(untried);
        });
    }

    Ok(Outcome::Done)
}

/// Returns the services with a step of `pre_start` that has not passed.
fn pending_owners(hooks: &[HookRun]) -> BTreeSet<ServiceName> {
    hooks
        .iter()
        .filter(|run| run.kind == HookKind::PreStart && !run.has_passed())
        .map(|run| run.service.clone())
        .collect()
}

/// Returns the changed services that wait for the `pre_start` of others with their image.
fn followers(
    deployment: &Deployment,
    previous: &Deployment,
    hooks: &[HookRun],
) -> BTreeSet<ServiceName> {
    let spec = deployment.spec();
    let owners = pending_owners(hooks);
    let waiting = &previous.update().followers;

    let mut followers = spec.followers(&owners);
    if !owners
        .iter()
        .any(|owner| deployment.has_lost_migration(owner))
    {
        followers
            .retain(|name| waiting.contains(name) || spec.changes_service(previous.spec(), name));
    }
    followers
}

/// Returns the rollouts that hold at a canary. A new secret or variable does not, since the old one
/// may have been revoked.
fn canaries(
    deployment: &Deployment,
    previous: &Deployment,
    before: &UpdateRecord,
) -> BTreeMap<ServiceName, u8> {
    let spec = deployment.spec();
    let canaries = deployment.rollouts.keys().filter_map(|name| {
        let share = spec.services.get(name)?.rollout.canary?;
        let is_new = deployment.revision().is_update()
            && deployment.revision().edit() != Some(ReleaseEdit::Variables)
            && spec.changes_service(previous.spec(), name);
        let continues =
            !deployment.is_rolled_back() && before.canary_share(previous, name).is_some();
        let is_return =
            deployment.ran_whole.is_some() && deployment.previous_version(name).is_none();
        let has_old_version = deployment
            .replicas_of(name)
            .any(|replica| replica.is_serving() && !deployment.is_up_to_date(replica))
            || continues && deployment.previous_version(name).is_some();
        let is_needed = has_old_version && !is_return && spec.services[name].replicas > 0;

        (is_needed && (is_new || continues)).then(|| (name.clone(), share))
    });

    canaries.collect()
}

/// Rejects a stop or a restart that would replace the old version next to a canary.
pub(crate) fn require_no_canary(deployment: &Deployment, name: &ServiceName) -> Result<(), Error> {
    let record = deployment.update();
    if record.canary_share(deployment, name).is_none() {
        return Ok(());
    }

    let message =
        format!("{name} has a canary; run `jaco rollout promote` or `jaco rollout abort` first");
    Err(Error::new(ErrorCode::ValidationFailed, message)
        .of_kind(ErrorKind::UpdateUndecided)
        .with("field", "service"))
}

/// Rejects the restart of a long-running service whose update is undecided.
pub(crate) fn require_restartable(
    deployment: &Deployment,
    name: &ServiceName,
) -> Result<(), Error> {
    require_no_canary(deployment, name)?;
    require_no_stage(deployment, name)
}

/// Rejects a restart that would take the place of a rollout whose stage may still fail.
pub(super) fn require_no_stage(deployment: &Deployment, name: &ServiceName) -> Result<(), Error> {
    let record = deployment.update();
    let Some(OpenStage::Awaited(stage)) = record.before_end(deployment, name) else {
        return Ok(());
    };

    let command = if deployment.is_restoring() {
        "jaco volume cancel"
    } else {
        "jaco rollout abort"
    };
    let message = format!("{name} is waiting for {stage}; wait, or run `{command}` first");
    Err(Error::new(ErrorCode::ValidationFailed, message)
        .of_kind(ErrorKind::UpdateUndecided)
        .with("field", "service"))
}

/// Returns true if the new revision is from a backup, whose data is yet to replace the current.
pub(crate) fn awaits_restore(state: &ClusterState, deployment: &Deployment) -> bool {
    deployment.revision().cause == RevisionCause::Restore
        && state.volume_copies.has_transfer(&deployment.name)
}

/// Returns the services that are rolling out, and whose files leave the pace of that to JACO.
fn unpaced_rollouts(deployment: &Deployment) -> BTreeSet<ServiceName> {
    let bundle = &deployment.revision().bundle;
    let of_rollbacks = bundle.unpaced_services("rollback_config");

    // A pace that saves memory in an update must also hold in its rollback.
    let mut services = bundle.unpaced_services("update_config");
    services.retain(|name| {
        let rollout = deployment.rollouts.get(name);
        let is_rollback = rollout.is_some_and(|rollout| rollout.is_rollback);
        deployment.is_rolling_out(name) && (!is_rollback || of_rollbacks.contains(name))
    });
    services
}
