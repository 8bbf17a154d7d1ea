//! Writes the [marks of migrations](crate::cluster::migrations), and runs again what data lacks.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::records::retire_replica;
use super::{hooks, retries};
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::migrations::{MigrationMarks, MigrationVersion};
use crate::cluster::releases::ReleaseRecord;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::Transfer;
use crate::cluster::volumes::VolumeId;
use crate::id::{DeploymentName, HookKind, ServiceName};
use crate::manifest::spec::ServiceKind;

/// Gives the migrations that the current revision adds or changes their versions.
pub(crate) fn add_versions(deployment: &Deployment, record: &mut ReleaseRecord) {
    let revision = deployment.revision();
    let services = &revision.spec.services;
    let new = MigrationVersion {
        created_at: revision.at,
        revision: revision.number,
    };

    record
        .migrations
        .retain(|name, _| services.contains_key(name));
    for (name, service) in services {
        if service.kind != ServiceKind::Job && service.pre_start.is_empty() {
            continue;
        }

        // A deploy of the old files ends a failed update, and must not repeat their migration.
        let in_place = deployment
            .replicas_of(name)
            .filter(|replica| match service.kind {
                ServiceKind::Service => replica.is_serving(),
                ServiceKind::Job => replica.has_completed() && revision.spec.is_migration_job(name),
            })
            .filter(|replica| deployment.is_up_to_date(replica))
            .find_map(|replica| version_of(deployment, replica.revision, name));
        record
            .migrations
            .entry(name.clone())
            .or_insert(in_place.unwrap_or(new));
    }
}

fn version_of(
    deployment: &Deployment,
    revision: u64,
    owner: &ServiceName,
) -> Option<MigrationVersion> {
    let release = &deployment.revisions.get(&revision)?.release;

    release.migrations.get(owner).copied()
}

/// Marks the data of a step or a job that has just started or passed. Returns true if it did.
pub(crate) fn record_progress(
    deployment: &mut Deployment,
    before: &Replica,
    replica: &Replica,
) -> bool {
    let has_passed = replica.has_completed() && !before.has_completed();
    if !has_passed && (!replica.is_started() || before.is_started()) {
        return false;
    }

    let owner = replica.service.base();
    let Some(version) = version_of(deployment, replica.revision, &owner) else {
        return false;
    };
    let revision = Arc::clone(&deployment.revisions[&replica.revision]);
    let service = &revision.spec.services[&owner];
    let mut hooks = deployment
        .revisions
        .values()
        .flat_map(|revision| &revision.update.hooks);
    let (step, total) = match hooks.find(|run| run.key() == replica.service) {
        Some(run) if run.kind == HookKind::PreStart => (run.step, service.pre_start.len()),
        None if replica.service == owner && service.kind == ServiceKind::Job => (0, 1),
        _ => return false,
    };

    // A renamed migration also advances the mark of its former name.
    let migrated = &mut deployment.migrated;
    let mut owners = BTreeSet::from_iter(migrated.external.keys().cloned());
    owners.retain(|name| {
        let service = revision.spec.services.get(name);
        let is_database = service
            .and_then(|own| revision.spec.postgres_data(own))
            .is_some();

        !revision.release.migrations.contains_key(name) && !is_database
    });
    owners.insert(owner.clone());

    let advance = |marks: &mut MigrationMarks| {
        for name in &owners {
            let mark = marks.entry(name.clone()).or_default();
            mark.advance(version, step + usize::from(has_passed), total);
        }
    };
    advance(&mut migrated.external);
    for volume in revision.spec.migrated_volumes(&owner) {
        advance(migrated.volumes.entry(volume.to_owned()).or_default());
    }
    true
}

/// Replaces the marks of a volume whose contents were replaced.
fn set_marks(
    state: &mut ClusterState,
    name: &DeploymentName,
    volume: &str,
    mut marks: MigrationMarks,
) {
    // A cluster whose clock was ahead must not mark the versions that are yet to be deployed.
    marks.retain(|_, mark| mark.latest().created_at <= state.clock);

    let deleted = state.deleted.get_mut(name);
    let deleted = deleted.map(|record| &mut record.deployment);
    for deployment in state.deployments.get_mut(name).into_iter().chain(deleted) {
        let volumes = &mut Arc::make_mut(deployment).migrated.volumes;

        volumes.insert(volume.to_owned(), marks.clone());
        volumes.retain(|_, marks| !marks.is_empty());
    }
}

/// Handles a volume that an operator has removed, adopted, or filled from an archive.
pub(super) fn after_unknown_data(state: &mut ClusterState, id: &VolumeId) {
    set_marks(state, &id.deployment, &id.volume, MigrationMarks::new());
    catch_up(state, &id.deployment);
}

/// Gives the volumes of a restore or a promotion the marks of their snapshots.
pub(crate) fn take_marks(state: &mut ClusterState, transfer: &Transfer) {
    for volume in transfer.names() {
        let is_own = !transfer.sources.contains_key(volume);
        let marks = transfer.migrations.get(volume).filter(|_| is_own).cloned();

        set_marks(
            state,
            &transfer.deployment,
            volume,
            marks.unwrap_or_default(),
        );
    }
}

/// Handles a restore or a promotion. The services that need a lost migration stop until it has run.
pub(super) fn after_transfer(state: &mut ClusterState, transfer: &Transfer) {
    take_marks(state, transfer);

    let waiting = catch_up(state, &transfer.deployment);
    let Some(deployment) = state.deployments.get(&transfer.deployment).cloned() else {
        return;
    };
    for replica in deployment.replicas.values() {
        let is_run = replica.service.is_one_off() && replica.service.hook_kind().is_none();
        let is_current_server = deployment.is_up_to_date(replica)
            && deployment.spec().services[&replica.service].kind == ServiceKind::Service;

        if waiting.contains(&replica.service.base())
            && replica.is_started()
            && (is_run || is_current_server)
        {
            retire_replica(state, replica);
        }
    }
}

/// Replaces the migration jobs that have begun on other volumes than those of a new revision. Once
/// a release has served, such an apply is refused, unless the job starts at the same instant.
pub(crate) fn retire_misplaced_jobs(state: &mut ClusterState, previous: &Deployment) {
    let deployment = Arc::clone(&state.deployments[&previous.name]);
    let spec = deployment.spec();

    let jobs = spec.migration_jobs().filter(|job| {
        let old = BTreeSet::from_iter(previous.spec().migrated_volumes(job));
        spec.migrated_volumes(job).any(|new| !old.contains(new))
    });
    for job in jobs.flat_map(|job| deployment.replicas_of(job)) {
        if job.is_started() && deployment.is_up_to_date(job) {
            retire_replica(state, job);
        }
    }
}

/// Runs the migrations of the current revision again that have passed, and that the data lacks.
/// Returns the services that need them.
pub(crate) fn catch_up(state: &mut ClusterState, name: &DeploymentName) -> BTreeSet<ServiceName> {
    let found = state.deployments.get(name).filter(|found| !found.deleting);
    let Some(deployment) = found.cloned() else {
        return BTreeSet::new();
    };
    let spec = deployment.spec();
    let earlier = &deployment.update().hooks;

    let owners: BTreeSet<ServiceName> = earlier
        .iter()
        .filter(|run| run.kind == HookKind::PreStart && run.has_passed())
        .filter(|run| !deployment.has_step(&run.service, run.step))
        .map(|run| run.service.clone())
        .collect();
    let followers = spec.followers(&owners);
    if !owners.is_empty() {
        let changed = Arc::make_mut(&mut state.deployments[name]);
        let runs = hooks::begin(changed, earlier);
        changed.change_update(changed.current, |record| {
            record.hooks = runs;
            record.followers.extend(followers.iter().cloned());
        });
        changed.ground = state.index;
    }

    let mut waiting = &owners | &followers;
    // A job without a container was skipped, on the marks of data that has been replaced since.
    let skipped = deployment.replicas.values().filter(|job| {
        job.has_completed() && job.observed.container_id.is_none() && !job.service.is_one_off()
    });
    let jobs = spec.migration_jobs().chain(skipped.map(|job| &job.service));

    for job in BTreeSet::from_iter(jobs) {
        if deployment.completed_job(job).is_some() && !deployment.has_migration(job) {
            retries::rerun_job(state, name, job);

            let services = spec.services.iter();
            let dependents = services.filter(|(_, service)| service.depends_on.contains_key(job));
            waiting.extend(dependents.map(|(name, _)| name.clone()));
        }
    }
    waiting
}
