//! Returns a deployment to its last healthy release after a rollout has failed or was aborted.
//!
//! Only the release goes back. Scales, stops and all protection stay as they are, and so does the
//! image of a database that has run on it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::forward::RestoredFiles;
use super::logins::has_other_login;
use crate::access::entry::EntryCaller;
use crate::cluster::deployment::{Cause, Deployment, ReplicaState, Revision, RevisionCause};
use crate::cluster::files::bind_secrets;
use crate::cluster::resizing::ResizedSpec;
use crate::cluster::rights::Rights;
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::deployments::decide::commit_log;
use crate::deployments::decide::deploy::{check_conflicts, create_revision};
use crate::deployments::rollouts::lifecycle as rollouts;
use crate::id::{DeploymentName, HookKind, ServiceName};
use crate::ingress::decide::page_checks;
use crate::manifest::Bundle;
use crate::manifest::kept::KeptValue;
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::time::Timestamp;
use crate::volumes::decide::hooks;

/// The reason for going back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RevertTrigger {
    Failure,
    Abort,
}

/// The revision that takes the place of a failed one.
struct RevertTarget {
    bundle: Arc<Bundle>,
    resized: ResizedSpec,
    /// True if the old code gets values with which it has never run.
    is_untried: bool,
}

/// Reverts all services. Pauses the rollout instead if there is nothing safe to return to.
pub(crate) fn run(
    state: &mut ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
    started_at: Timestamp,
    cause: &Cause,
    trigger: RevertTrigger,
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
        && let Some(target) = target(state, &deployment, healthy, &mut cause, trigger)
    {
        let mut tried = state.clone();
        if let Some(failed) = rollouts::moving(&mut tried, name, service, started_at) {
            failed.cause = Some(cause.clone());
        }
        let needs_check = target.is_untried || trigger == RevertTrigger::Abort;
        if restore(&mut tried, healthy, target, &cause).is_some() {
            *state = tried;
            if needs_check {
                page_checks::begin(state, name, BTreeSet::new());
            }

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
    trigger: RevertTrigger,
) -> Option<RevertTarget> {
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
        .reset(|_, _| is_operation)
        .with_sizes_of(deployment, |_, _| true);
    let mut files = RestoredFiles::new(&healthy.bundle, &resized.spec);
    if let Err(refusal) = files.protect(deployment, healthy.at) {
        cause.message += &format!("; {}", refusal.message);
        return None;
    }

    let has_new_value = !files.kept.is_empty();
    files.take_bound(bind_secrets(&state.files, &files.spec));

    let new_values = new_values(&files);
    let has_data_stage = deployment.update().open_data_stage().is_some();
    if (is_operation || has_new_value) && files.spec == *deployment.spec() && !has_data_stage {
        if !new_values.is_empty() {
            cause.message +=
                "; secrets and variables are never rolled back, so set a value that works";
            if !hooks::awaiting_retry(deployment).is_empty() {
                cause.message += ", or the same one to retry";
            }
        }
        return None;
    }

    // The old replicas still work. Their replacements would not, if a new password is wrong.
    let is_untried = !new_values.is_empty();
    if trigger == RevertTrigger::Failure
        && is_untried
        && !has_applied_password(deployment, &healthy.spec)
        && failed_migrations(deployment).any(|name| files.spec.changes_service(&healthy.spec, name))
    {
        cause.message += &format!(
            "; the cause may be {new_values}, which a rollback would keep: deploy a value that \
             works, or run `jaco rollout abort {}` to give it to the old release",
            deployment.name
        );
        return None;
    }

    let databases = upgraded_databases(deployment, &files.spec);
    let database = match &databases {
        Ok(databases) => databases.last(),
        Err(database) => Some(database),
    };
    if let Some(database) = database {
        let service = deployment.spec().services.get(database);
        let is_converted = service.is_some_and(|own| !own.conversion_steps().is_empty());
        let scope = if is_converted { " --data" } else { "" };

        cause.message += &format!(
            "; {database} keeps its new image, which may have converted its data: see `jaco \
             rollback {}{scope} --to {} --dry-run`",
            deployment.name, healthy.number
        );
    }

    let keeps_image = database.is_some();
    files.keep_images(deployment.spec(), databases.ok()?).ok()?;
    if keeps_image && files.spec == *deployment.spec() {
        return None;
    }

    resized.spec = files.spec;
    Some(RevertTarget {
        bundle: files.bundle,
        resized,
        is_untried,
    })
}

/// Returns true if a PostgreSQL has already taken a new password, which the old replicas lack.
fn has_applied_password(deployment: &Deployment, healthy: &DeploymentSpec) -> bool {
    let spec = deployment.spec();

    spec.services.iter().any(|(name, new)| {
        let old = healthy.services.get(name);
        spec.postgres_data(new).is_some()
            && old.is_some_and(|old| has_other_login(old, new))
            && deployment
                .replicas_of(name)
                .any(|replica| replica.is_serving() && deployment.is_up_to_date(replica))
    })
}

/// Lists the secrets and variables that the old release gets in place of its own.
fn new_values(files: &RestoredFiles) -> String {
    let values = files.kept.iter().filter(|kept| {
        matches!(
            kept,
            KeptValue::Secret(_) | KeptValue::Variable(_) | KeptValue::File(_)
        )
    });

    Vec::from_iter(values.map(ToString::to_string)).join(" or ")
}

/// Returns the services whose `pre_start` has failed, and the failed jobs that others wait for.
fn failed_migrations(deployment: &Deployment) -> impl Iterator<Item = &ServiceName> {
    let steps = deployment
        .update()
        .hooks
        .iter()
        .filter(|run| run.kind == HookKind::PreStart && matches!(run.outcome, Some(Err(_))));
    let jobs = deployment.replicas.values().filter(|job| {
        job.state() == ReplicaState::Failed && deployment.spec().is_migration_job(&job.service)
    });

    steps
        .map(|run| &run.service)
        .chain(jobs.map(|job| &job.service))
}

/// Returns the databases that have run on another image than that of `healthy` since then.
///
/// # Errors
///
/// A database whose image has changed again.
pub(super) fn upgraded_databases(
    deployment: &Deployment,
    healthy: &DeploymentSpec,
) -> Result<Vec<ServiceName>, ServiceName> {
    let mut databases = Vec::new();

    for (name, image) in deployment.release().upgraded.clone() {
        let versions = healthy
            .services
            .get(&name)
            .zip(deployment.spec().services.get(&name));
        let Some((old, new)) = versions else {
            continue;
        };

        if old.container.reference() == image || !is_database(deployment, &name, new) {
            continue;
        }
        if new.container.reference() != image {
            return Err(name);
        }
        databases.push(name);
    }
    Ok(databases)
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
