//! Returns a deployment to its last healthy release after a rollout has failed or was aborted.
//!
//! Only the release goes back. Scales, stops and secrets stay as they are, and so does the image of
//! a database that has run on it.

use std::sync::Arc;

use super::lifecycle as rollouts;
use crate::access::entry::EntryCaller;
use crate::cluster::deployment::{Cause, Deployment, Revision, RevisionCause};
use crate::cluster::files::bind_secrets;
use crate::cluster::queries::project_secrets::keep_secrets;
use crate::cluster::resizing::ResizedSpec;
use crate::cluster::rights::Rights;
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::deployments::decide::commit_log;
use crate::deployments::decide::deploy::{check_conflicts, create_revision};
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::time::Timestamp;
use crate::volumes::decide::hooks;

/// The revision that takes the place of a failed one.
struct RevertTarget {
    bundle: Arc<Bundle>,
    resized: ResizedSpec,
}

/// Reverts all services. Pauses the rollout instead if there is nothing safe to return to.
pub(crate) fn run(
    state: &mut ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
    started_at: Timestamp,
    cause: &Cause,
) {
    let Some(from) = rollouts::moving(state, name, service, started_at).map(|rollout| rollout.from)
    else {
        return;
    };
    let deployment = Arc::clone(&state.deployments[name]);
    let mut cause = cause.clone();

    if let Some(healthy) = deployment
        .revisions
        .get(&from)
        .filter(|_| from != deployment.current)
        && let Some(target) = target(state, &deployment, healthy, &mut cause)
    {
        let mut tried = state.clone();
        if let Some(failed) = rollouts::moving(&mut tried, name, service, started_at) {
            failed.cause = Some(cause.clone());
        }
        if restore(&mut tried, healthy, target, &cause).is_some() {
            *state = tried;
            let culprit = cause.culprit().unwrap_or_else(|| service.clone());
            commit_log::after_revert(state, &deployment, &format!("{culprit}: {}", cause.message));
            return;
        }
    }

    rollouts::end(
        state,
        name,
        service,
        started_at,
        RolloutStatus::Paused,
        Some(&cause),
    );
}

fn restore(
    state: &mut ClusterState,
    healthy: &Revision,
    target: RevertTarget,
    cause: &Cause,
) -> Option<()> {
    let scheduler = EntryCaller::with(Rights::every());
    let ResizedSpec { spec, sizes } = target.resized;
    let rollback = RevisionCause::Rollback(healthy.number);

    check_conflicts(state, &spec, &scheduler).ok()?;
    create_revision(
        state,
        &scheduler,
        rollback,
        &target.bundle,
        &spec,
        healthy.granted,
        Some(sizes),
    )
    .ok()?;

    let rollouts = Arc::make_mut(state.deployments.get_mut(&spec.name)?)
        .rollouts
        .values_mut();
    for rollout in rollouts.filter(|rollout| rollout.is_moving()) {
        rollout.is_rollback = true;
        rollout.cause = Some(cause.clone());
    }
    Some(())
}

/// Returns the revision to create, and adds to `cause` what does not go back.
fn target(
    state: &mut ClusterState,
    deployment: &Deployment,
    healthy: &Revision,
    cause: &mut Cause,
) -> Option<RevertTarget> {
    let mut bundle = Arc::clone(&healthy.bundle);
    let mut resized = ResizedSpec::of(deployment, healthy);

    // A start may have followed the healthy revision without ever becoming healthy itself.
    let release = deployment.release_of(healthy.number).release;
    let latest = deployment.revisions.values().rfind(|revision| {
        matches!(revision.cause, RevisionCause::Scale { .. })
            && revision.number > healthy.number
            && deployment.release_of(revision.number).release == release
    });
    if let Some(latest) = latest {
        resized = resized.with_starts_of(&latest.spec);
    }

    // Within one release, a service without a recorded size was scaled back to that of its files.
    let is_operation = !deployment.is_between_releases();
    resized = resized
        .reset(|_| is_operation)
        .with_sizes_of(deployment, |_, _| true);
    let has_new_secret = keep_secrets(
        deployment.revision(),
        Arc::make_mut(&mut bundle),
        Arc::make_mut(&mut resized.spec),
    );
    let bound = bind_secrets(&state.files, &resized.spec);
    let has_rotated_secret = bound != resized.spec;
    resized.spec = bound;

    let has_data_stage = deployment.update().open_data_stage().is_some();
    if (is_operation || has_new_secret) && resized.spec == *deployment.spec() && !has_data_stage {
        if has_new_secret || has_rotated_secret {
            cause.message += "; secrets are never rolled back, so set a value that works";
            if !hooks::awaiting_retry(deployment).is_empty() {
                cause.message += ", or the same one to retry";
            }
        }
        return None;
    }

    let kept = keep_databases(deployment, &mut bundle, &mut resized.spec);
    if let Ok(Some(database)) | Err(database) = &kept {
        cause.message += &format!(
            "; {database} keeps its new image, which may have converted its data: see `jaco \
             rollback {} --to {} --dry-run`",
            deployment.name, healthy.number
        );
    }

    if kept.ok()?.is_some() && resized.spec == *deployment.spec() {
        return None;
    }

    Some(RevertTarget { bundle, resized })
}

/// Puts the images that databases have run on into an older release, and returns one of them.
///
/// # Errors
///
/// A database of which more than the image has changed.
pub(super) fn keep_databases(
    deployment: &Deployment,
    bundle: &mut Arc<Bundle>,
    spec: &mut Arc<DeploymentSpec>,
) -> Result<Option<ServiceName>, ServiceName> {
    let mut kept = None;

    for (name, image) in deployment.release().upgraded.clone() {
        let services = &mut Arc::make_mut(spec).services;
        let (Some(old), Some(new)) = (
            services.get_mut(&name),
            deployment.spec().services.get(&name),
        ) else {
            continue;
        };
        if old.container.reference() == image || !is_database(deployment, &name, new) {
            continue;
        }

        if new.container.reference() != image || !take_image(old, new) {
            return Err(name);
        }
        Arc::make_mut(bundle).set_image(&name, &new.container.image);
        kept = Some(name);
    }
    Ok(kept)
}

/// Returns true for a service whose data has a format of its own, unlike a folder of uploads.
fn is_database(deployment: &Deployment, name: &ServiceName, service: &ServiceSpec) -> bool {
    let spec = deployment.spec();
    let is_backend = !deployment.is_routed(name)
        && spec
            .services
            .values()
            .any(|other| other.depends_on.contains_key(name));
    let is_separate = spec.services_with_image(&service.container.image).count() == 1
        && !deployment.has_open_rollout(name);

    service.container.is_database()
        || service.depends_on.is_empty()
            && (is_separate || is_backend && service.pre_start.is_empty())
}

/// Gives `old` the image of `new`. Returns false if their containers still differ.
fn take_image(old: &mut ServiceSpec, new: &ServiceSpec) -> bool {
    old.container.image.clone_from(&new.container.image);
    old.container.digest.clone_from(&new.container.digest);
    old.spec_hash.clone_from(&new.spec_hash);
    old.manifest_hash.clone_from(&new.manifest_hash);

    old.container == new.container && old.pre_start == new.pre_start && old.networks == new.networks
}
