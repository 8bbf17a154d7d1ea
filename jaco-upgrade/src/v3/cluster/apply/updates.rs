use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{hooks, rollouts, source_drift, tag_records, update_data};
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::deployment::{Deployment, RevisionCause};
use crate::v3::cluster::one_off::HookKind;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::update::{HookRun, OpenStage, UpdateRecord};
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{DeploymentKind, DeploymentName, ServiceName};
use crate::v3::manifest::annotations::ReleaseEdit;
use crate::v3::manifest::spec::ServiceKind;

pub(super) fn begin(
    state: &mut ClusterState,
    name: &DeploymentName,
    previous: Option<&Deployment>,
) -> Result<(), Error> {
    let mut changed = Arc::clone(state.deployment(name)?);
    let deployment = Arc::make_mut(&mut changed);

    let is_unreadable = |deployment: &Deployment| deployment.revision().check_records().is_err();
    let is_held = (is_unreadable(deployment) || previous.is_some_and(is_unreadable))
        && state.enter_format_3();
    let has_own_files = matches!(
        deployment.revision().cause(),
        RevisionCause::Apply | RevisionCause::Rollback(_) | RevisionCause::Undelete(_)
    );
    if is_held && !has_own_files {
        // The revision has inherited the unreadable record, and is held like the previous one.
        return Ok(());
    }

    let before = match previous {
        Some(previous) if is_held => previous.update(),
        Some(previous) => previous.recorded_update(),
        None => UpdateRecord::default(),
    };

    // Only these two take their bundles from the state. A client's may claim anything.
    let mut earlier = match deployment.revision().cause() {
        RevisionCause::Rollback(_) => deployment.update().hooks,
        RevisionCause::Undelete(_) => overtaken_steps(deployment),
        _ => before.hooks.clone(),
    };
    if previous.is_some_and(|previous| needs_all_verified(deployment, previous))
        && earlier.iter().any(|run| run.kind == HookKind::Verify)
        && state.enter_format_3()
    {
        earlier.retain(|run| run.kind != HookKind::Verify);
    }

    let mut record = UpdateRecord {
        hooks: hooks::begin(deployment, &earlier),
        snapshot_ids: before.snapshot_ids.clone(),
        ..UpdateRecord::default()
    };

    if let Some(previous) = previous {
        record.followers = followers(deployment, previous, &record.hooks);
        record.canaries = canaries(deployment, previous, &before);
        record.data = update_data::begin(state, deployment, previous, &record.hooks)?;
        add_rollouts(state, deployment, &record);
    } else if state.supports_format_3() {
        record.data = update_data::begin_after_deletion(state, deployment, &record.hooks);
    }

    if deployment.revision().is_update()
        && !deployment.rollouts.is_empty()
        && state.enter_format_3()
    {
        record.overlapping = deployment.revision().bundle.unpaced_services();
        record
            .overlapping
            .retain(|name| deployment.is_rolling_out(name));
    }

    if is_held {
        deployment.clear_records();
    }
    deployment.change_update(deployment.current, |stored| *stored = record);
    tag_records::inherit(deployment, previous);
    source_drift::after_revision(state, deployment);
    state.deployments.insert(name.clone(), changed);
    Ok(())
}

fn overtaken_steps(deployment: &Deployment) -> Vec<HookRun> {
    let mut runs = deployment.update().hooks;

    runs.retain(|run| {
        run.kind == HookKind::PreStart && run.has_passed() && deployment.is_overtaken(&run.service)
    });
    runs
}

fn needs_all_verified(deployment: &Deployment, previous: &Deployment) -> bool {
    let spec = deployment.spec();
    let mut services = spec.services.keys().chain(previous.spec().services.keys());

    match deployment.revision().cause() {
        RevisionCause::Restart(_) => deployment.name.kind() == DeploymentKind::Rehearsal,
        _ => {
            deployment.revision().is_update()
                && services.any(|name| spec.changes_service(previous.spec(), name))
        }
    }
}

fn add_rollouts(state: &mut ClusterState, deployment: &mut Deployment, record: &UpdateRecord) {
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

        let is_unwatched = is_interrupted(deployment, name) || ends_stop(deployment, name);

        let rerouted = deployment.rerouted_ports(name);
        if !rerouted.is_empty() && state.enter_format_3() {
            rollout.silent_ports = &rollouts::silent_ports(deployment, name) - &rerouted;
        } else if !(is_held || is_unwatched && state.enter_format_3()) {
            let verify = record.before_end(deployment, name);
            if verify.is_none_or(|stage| !stage.has_failed() && state.enter_format_3()) {
                continue;
            }
        }
        deployment.rollouts.insert(name.clone(), rollout);
    }
}

fn is_interrupted(deployment: &Deployment, name: &ServiceName) -> bool {
    let revision = deployment.revision();

    (revision.is_update() || matches!(revision.cause(), RevisionCause::NewFile { .. }))
        && deployment.rollouts.contains_key(name)
        && deployment.previous_version(name).is_some()
        && deployment
            .replicas_of(name)
            .any(|replica| deployment.is_up_to_date(replica))
}

fn ends_stop(deployment: &Deployment, name: &ServiceName) -> bool {
    deployment.revision().is_update()
        && deployment.spec().services[name].replicas > 0
        && deployment
            .previous_version(name)
            .is_some_and(|(old, _)| old.replicas == 0)
}

pub(super) fn fail_late_stages(state: &mut ClusterState, deployment: &mut Deployment) {
    let Some(from) = deployment
        .ran_whole
        .filter(|_| !deployment.is_rolled_back())
    else {
        return;
    };

    for run in deployment.recorded_update().hooks {
        if run.kind == HookKind::Verify
            && matches!(run.outcome, Some(Err(_)))
            && !deployment.has_open_rollout(&run.service)
            && state.enter_format_3()
        {
            deployment
                .rollouts
                .insert(run.service, rollouts::new(from, state.clock));
        }
    }
}

pub(super) fn record_doubts(
    state: &mut ClusterState,
    name: &DeploymentName,
    revision: u64,
    services: BTreeSet<ServiceName>,
) -> Applied {
    if state.enter_format_3()
        && let Some(deployment) = state.deployments.get_mut(name)
        && deployment.current == revision
    {
        Arc::make_mut(deployment).change_update(revision, |record| record.doubted = services);
    }

    Ok(Outcome::Done)
}

fn followers(
    deployment: &Deployment,
    previous: &Deployment,
    hooks: &[HookRun],
) -> BTreeSet<ServiceName> {
    let spec = deployment.spec();
    let owners = hooks
        .iter()
        .filter(|run| run.kind == HookKind::PreStart && !run.has_passed())
        .map(|run| run.service.clone())
        .collect();
    let waiting = previous.update().followers;

    let mut followers = spec.followers(&owners);
    followers.retain(|name| waiting.contains(name) || spec.changes_service(previous.spec(), name));
    followers
}

fn canaries(
    deployment: &Deployment,
    previous: &Deployment,
    before: &UpdateRecord,
) -> BTreeMap<ServiceName, u8> {
    let spec = deployment.spec();
    let canaries = deployment.rollouts.keys().filter_map(|name| {
        let share = spec.services.get(name)?.extras().rollout.canary?;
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

pub(super) fn require_no_canary(deployment: &Deployment, name: &ServiceName) -> Result<(), Error> {
    let record = deployment.recorded_update();
    if record.canary_share(deployment, name).is_none() {
        return Ok(());
    }

    let message =
        format!("{name} has a canary; run `jaco rollout promote` or `jaco rollout abort` first");
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "service"))
}

pub(crate) fn require_restartable(
    deployment: &Deployment,
    name: &ServiceName,
) -> Result<(), Error> {
    require_no_canary(deployment, name)?;
    require_no_stage(deployment, name)
}

pub(super) fn require_no_stage(deployment: &Deployment, name: &ServiceName) -> Result<(), Error> {
    let record = deployment.recorded_update();
    let Some(OpenStage::Awaited(stage)) = record.before_end(deployment, name) else {
        return Ok(());
    };

    let message = format!("{name} is waiting for {stage}; wait, or run `jaco rollout abort` first");
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "service"))
}
