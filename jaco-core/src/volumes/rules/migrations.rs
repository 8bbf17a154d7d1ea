//! Rejects the commands that would interrupt a migration. Rollouts and snapshots wait instead.

use crate::cluster::command::Command;
use crate::cluster::deployment::{Deployment, ReplicaState};
use crate::cluster::rollout::Rollout;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{CopyStep, TransferKind};
use crate::error::{Error, ErrorKind};
use crate::id::{DeploymentName, HookKind, ServiceName};
use crate::manifest::managed_volumes::of_service;
use crate::manifest::spec::DeploymentSpec;

pub(crate) fn check(
    state: &ClusterState,
    name: &DeploymentName,
    command: &Command,
) -> Result<(), Error> {
    let Some(deployment) = state.deployments.get(name).filter(|found| !found.deleting) else {
        return Ok(());
    };
    let any = || Some(deployment.running_migrations(state).first()?.id.to_string());
    let using = |service: &ServiceName| {
        Some(
            deployment
                .held_by_migrations(state)
                .get(service)?
                .id
                .to_string(),
        )
    };

    let disturbed = match command {
        Command::Scale {
            service,
            replicas: 0,
            ..
        } => using(service).or_else(|| stopped_with(deployment, service)),
        Command::Restart { service, .. } => match service {
            Some(service) => using(service),
            None => deployment.spec().services.keys().find_map(using),
        },
        // The data on a lost node is out of the migration's reach already.
        Command::VolumeCopies(CopyStep::Begin { transfers, .. })
            if transfers
                .iter()
                .any(|transfer| transfer.kind == TransferKind::Move || transfer.is_in_place()) =>
        {
            any()
        }
        Command::Delete { .. }
            if name.is_ordinary()
                && state.volumes.contains_key(name)
                && deployment.has_ever_served() =>
        {
            any()
        }
        Command::Apply { spec, .. } => left_behind(state, deployment, spec),
        Command::GoBack(order) if order.replaces_live_data() => any(),
        _ => None,
    };

    disturbed.map_or(Ok(()), |migration| {
        let message = format!(
            "this would interrupt the migration {migration}; wait for it, or stop it with `jaco \
             rollout abort {name}`"
        );
        Err(Error::invalid("deployment", message).of_kind(ErrorKind::MigrationRunning))
    })
}

/// Returns a migration that would pass on the old volumes, and then count for the new ones.
fn left_behind(
    state: &ClusterState,
    deployment: &Deployment,
    spec: &DeploymentSpec,
) -> Option<String> {
    let old = deployment.spec();
    let gets_volume = |name: &ServiceName| {
        let (Some(before), Some(after)) = (old.services.get(name), spec.services.get(name)) else {
            return false;
        };
        of_service(spec, after).any(|volume| of_service(old, before).all(|kept| kept != volume))
    };

    deployment
        .held_by_migrations(state)
        .into_iter()
        .find(|(service, migration)| {
            gets_volume(service) && !spec.changes_service(old, &migration.service.base())
        })
        .map(|(_, migration)| migration.id.to_string())
}

/// Returns a job that runs or is about to, or a step of an update, if it needs the service.
fn stopped_with(deployment: &Deployment, service: &ServiceName) -> Option<String> {
    let spec = deployment.spec();
    let is_needed =
        |owner: &ServiceName| owner == service || spec.used_by_migration(owner).contains(service);

    // A node may have started a job that it has not reported yet.
    let is_updating = deployment.rollouts.values().any(Rollout::is_moving);
    let job = deployment.replicas.values().find(|job| {
        let is_due = is_updating
            && spec.is_migration_job(&job.service)
            && matches!(job.state(), ReplicaState::Pending | ReplicaState::Pulling);
        (is_due || deployment.is_migrating(job)) && is_needed(&job.service)
    });
    if let Some(job) = job {
        return Some(job.id.to_string());
    }

    let is_unplaced = |job: &ServiceName| {
        spec.services[job].replicas > 0
            && !deployment.skips_job(job)
            && !deployment
                .replicas_of(job)
                .any(|replica| deployment.is_up_to_date(replica))
    };
    if let Some(job) = spec
        .migration_jobs()
        .find(|job| is_updating && is_unplaced(job) && is_needed(job))
    {
        return Some(job.to_string());
    }

    deployment.update().hooks.iter().find_map(|run| {
        let step = deployment.one_offs.get(&run.key())?;
        let is_due = run.kind == HookKind::PreStart
            && !step.is_placed
            && deployment.is_rolling_out(&run.service);

        (is_due && is_needed(&run.service)).then(|| step.replica.to_string())
    })
}
