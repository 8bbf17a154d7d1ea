//! Runs the migrations again that a volume has lost to a restore, a promotion or a removal.
//!
//! Each migration has the time at which it passed, and each copy of a volume the time of its data.
//! A copy has had exactly the migrations that passed before it. Data of unknown age has had none.
//!
//! For example, a step passes at 12:00, and the backup of 03:00 is restored. The service stops, the
//! step runs again, and the service starts. The backup of the next night needs no step.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::records::retire_replica;
use super::{hooks, retries, update_data};
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{Transfer, TransferKind};
use crate::cluster::volumes::VolumeId;
use crate::id::{DeploymentName, HookKind, ServiceName};
use crate::manifest::spec::{DeploymentSpec, ServiceKind};
use crate::time::Timestamp;

/// Volumes whose contents have changed, by their Docker names.
struct ReplacedVolumes<'a> {
    names: BTreeSet<&'a str>,
    /// The time of the new data, if it is from this deployment's own past.
    data_at: Option<Timestamp>,
}

impl ReplacedVolumes<'_> {
    fn lack(&self, spec: &DeploymentSpec, owner: &ServiceName, passed_at: Timestamp) -> bool {
        self.data_at <= Some(passed_at)
            && spec
                .migrated_volumes(owner)
                .any(|volume| self.names.contains(volume))
    }
}

/// Handles a restore or a promotion. The services that need a lost migration stop until it has run.
pub(super) fn after_transfer(state: &mut ClusterState, transfer: &Transfer) {
    let name = &transfer.deployment;
    if let Some(deployment) = state.deployments.get_mut(name).map(Arc::make_mut) {
        for volume in transfer.names() {
            deployment.drop_kept_users(volume, |node| *node != transfer.to);
        }
    }

    let is_undo = update_data::restore_of(state, transfer).is_some();
    let Some(deployment) = state
        .deployments
        .get(name)
        .filter(|_| transfer.kind != TransferKind::Move && !is_undo)
        .cloned()
    else {
        return;
    };

    let replaced = ReplacedVolumes {
        names: transfer.names().collect(),
        data_at: data_time(&deployment, transfer),
    };
    let waiting = migrate_again(state, name, &replaced);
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

fn data_time(deployment: &Deployment, transfer: &Transfer) -> Option<Timestamp> {
    let is_own = transfer.volumes.values().all(|volume| {
        transfer.snapshots.contains_key(&volume.engine_name)
            && !transfer.sources.contains_key(&volume.engine_name)
    });

    // Such a snapshot is only seconds older than its step, and has its time from another clock.
    let update = deployment.undo_points().find(|point| {
        let mut snapshots = point.data.snapshots.iter();
        snapshots.any(|(volume, snapshot)| transfer.snapshots.get(volume) == Some(&snapshot.id))
    });
    update
        .map(|point| point.at)
        .or(transfer.data_at)
        .filter(|_| is_own)
}

/// Handles a volume that an operator has removed, or filled from an archive.
pub(crate) fn after_hold(state: &mut ClusterState, id: &VolumeId, is_held: bool) {
    if is_held || state.holders(&id.deployment, &id.volume).next().is_none() {
        let names = [id.volume.as_str()].into();
        migrate_again(
            state,
            &id.deployment,
            &ReplacedVolumes {
                names,
                data_at: None,
            },
        );
    }
}

/// Handles the volumes that a new revision creates, or switches to.
pub(crate) fn after_revision(
    state: &mut ClusterState,
    name: &DeploymentName,
    previous: Option<&Deployment>,
) {
    let revision = Arc::clone(state.deployments[name].revision());
    let volumes = revision
        .spec
        .volumes
        .values()
        .map(|volume| volume.engine_name.as_str());

    let names: BTreeSet<&str> = volumes
        .filter(|volume| {
            let is_empty = state.holders(name, volume).next().is_none();
            previous.map_or(is_empty, |previous| {
                let mut before = previous.spec().volumes.values();
                before.all(|old| old.engine_name != *volume) && (is_empty || revision.is_update())
            })
        })
        .collect();
    if !names.is_empty() {
        let replaced = ReplacedVolumes {
            names,
            data_at: None,
        };
        retire_started_jobs(state, name, &replaced);
        migrate_again(state, name, &replaced);
    }
}

/// Replaces the current migration jobs that have begun on the old volumes. Once a release has
/// served, such an apply is refused, unless the job starts at the same moment.
fn retire_started_jobs(
    state: &mut ClusterState,
    name: &DeploymentName,
    replaced: &ReplacedVolumes<'_>,
) {
    let deployment = Arc::clone(&state.deployments[name]);
    let spec = deployment.spec();

    let jobs = spec
        .migration_jobs()
        .filter(|job| replaced.lack(spec, job, state.clock));
    for job in Vec::from_iter(jobs.flat_map(|job| deployment.replicas_of(job))) {
        if job.is_started() && deployment.is_up_to_date(job) {
            retire_replica(state, job);
        }
    }
}

/// Starts the lost migrations of the current revision. Returns the services that need them.
fn migrate_again(
    state: &mut ClusterState,
    name: &DeploymentName,
    replaced: &ReplacedVolumes<'_>,
) -> BTreeSet<ServiceName> {
    let found = state.deployments.get(name).filter(|found| !found.deleting);
    let Some(mut deployment) = found.map(|found| Deployment::clone(found)) else {
        return BTreeSet::new();
    };
    let spec = Arc::clone(deployment.spec());
    let current = deployment.current;

    mark_other_revisions(&mut deployment, replaced);
    let owners = forget_steps(&mut deployment, current, replaced);
    let jobs = lost_jobs(&deployment, replaced);
    if jobs.is_empty() && deployment == *state.deployments[name] {
        return BTreeSet::new();
    }

    let followers = spec.followers(&owners);
    deployment.change_release(current, |record| {
        // An update may replace the jobs before they have run again.
        record.lacks_jobs |= !jobs.is_empty();
        record
            .overtaken
            .retain(|service| !owners.contains(service) && !jobs.contains(service));
    });
    if !owners.is_empty() {
        let earlier = deployment.update().hooks.clone();
        let runs = hooks::begin(&mut deployment, &earlier);
        deployment.change_update(current, |record| {
            record.hooks = runs;
            record.followers.extend(followers.iter().cloned());
        });
    }
    deployment.ground = state.index;
    state.deployments.insert(name.clone(), Arc::new(deployment));

    let mut waiting = &owners | &followers;
    for job in &jobs {
        retries::rerun_job(state, name, job);
        let dependents = spec
            .services
            .iter()
            .filter(|(_, service)| service.depends_on.contains_key(job));
        waiting.extend(dependents.map(|(name, _)| name.clone()));
    }
    waiting
}

/// Marks the migrations that a rollback would have to run. Those of earlier releases matter if the
/// current ones fail.
fn mark_other_revisions(deployment: &mut Deployment, replaced: &ReplacedVolumes<'_>) {
    let release = deployment.release().release;
    let mut others = deployment.releases();
    others.remove(&deployment.current);

    for (number, record) in others {
        let lacks_jobs = if record.release > release {
            replaced.data_at <= Some(deployment.revision().at)
        } else {
            let spec = &deployment.revisions[&number].spec;
            record
                .jobs_passed_at
                .iter()
                .any(|(job, at)| replaced.lack(spec, job, *at))
        };

        forget_steps(deployment, number, replaced);
        if lacks_jobs {
            deployment.change_release(number, |record| record.lacks_jobs = true);
        }
    }
}

/// Returns the migration jobs that count as completed, and that the new data lacks.
fn lost_jobs(deployment: &Deployment, replaced: &ReplacedVolumes<'_>) -> BTreeSet<ServiceName> {
    let spec = deployment.spec();
    let passed_at = |name: &ServiceName| {
        let last_run = deployment.completed_job(name).map(|job| job.seen_at);
        if !deployment.is_overtaken(name) {
            return last_run;
        }

        let own_run = deployment.release().jobs_passed_at.get(name).copied();
        Some(own_run.or(last_run).unwrap_or_default())
    };

    spec.migration_jobs()
        .filter(|name| passed_at(name).is_some_and(|at| replaced.lack(spec, name, at)))
        .cloned()
        .collect()
}

/// Marks the steps of a revision that the new data lacks, and returns their services.
fn forget_steps(
    deployment: &mut Deployment,
    number: u64,
    replaced: &ReplacedVolumes<'_>,
) -> BTreeSet<ServiceName> {
    let revision = Arc::clone(&deployment.revisions[&number]);
    let mut owners = BTreeSet::new();

    deployment.change_update(number, |record| {
        let latest = record.passed_at.max(revision.at);

        for run in record
            .hooks
            .iter_mut()
            .filter(|run| run.kind == HookKind::PreStart && run.has_passed())
        {
            if replaced.lack(
                &revision.spec,
                &run.service,
                run.passed_at.unwrap_or(latest),
            ) {
                run.mark_outstanding();
                owners.insert(run.service.clone());
            }
        }
    });
    owners
}
