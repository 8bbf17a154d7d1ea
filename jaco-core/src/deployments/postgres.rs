//! Turns a new major version of PostgreSQL into a migration. See `docs/guides/postgresql.md`.
//!
//! Suppose that `postgres:15` becomes `postgres:18`. The service gets three steps of `pre_start`,
//! so the update has the snapshot, the stop and the rollback of any migration. The steps leave the
//! old data untouched, and the new container switches to their result when it starts.
//!
//! A tag such as `latest` does not show its version. Its steps compare the image with the data, and
//! do nothing if they match.

use crate::cluster::ClusterState;
use crate::cluster::deployment::Deployment;
use crate::cluster::volume_copies::Transfer;
use crate::error::Error;
use crate::id::ServiceName;
use crate::manifest::postgres::{OLD_POSTGRES_DATA, POSTGRES_HOME};
use crate::manifest::spec::{ContainerSpec, DeploymentSpec, ServiceSpec};
use crate::manifest::storage::is_inside;

/// The first version whose image has its data in a folder for that version.
const VERSIONED_FOLDERS_SINCE: u32 = 18;

/// Adds the steps that convert the data of each database whose major version may change. The
/// images of `spec` must be pinned.
pub fn add_conversions(state: &ClusterState, spec: &mut DeploymentSpec) {
    // A new preview starts with the data of its parent.
    let mut names = [Some(spec.name.clone()), spec.name.parent()]
        .into_iter()
        .flatten();
    let known = names.find_map(|name| state.deployments.get(&name).cloned());
    let Some(running) = known.or_else(|| state.deleted(&spec.name).ok()) else {
        return;
    };

    let services = spec.services.iter();
    let databases = services.filter(|(_, service)| spec.postgres_data(service).is_some());
    for name in Vec::from_iter(databases.map(|(name, _)| name.clone())) {
        let (Some(new), Some(old)) = (spec.services.get_mut(&name), last_writer(&running, &name))
        else {
            continue;
        };

        // The same files make no new revision, and still convert a backup of the old version.
        let current = running
            .spec()
            .services
            .get(&name)
            .filter(|current| current.hash_of_files() == new.hash_of_files());
        let majors = majors(&old.container, &new.container);

        if let Some(current) = current.filter(|current| !current.conversion_steps().is_empty()) {
            new.pre_start
                .splice(..0, current.conversion_steps().to_vec());
        } else if old.container.reference() != new.container.reference()
            && majors.is_none_or(|(old, new)| old != new)
        {
            new.convert_data_of(&old.container);
        }
    }
}

/// Returns the version of a service that has last run on its data.
fn last_writer<'a>(running: &'a Deployment, name: &ServiceName) -> Option<&'a ServiceSpec> {
    let current = running.spec().services.get(name);
    if running.release().upgraded.contains_key(name) {
        return current;
    }

    let serving = running
        .replicas_of(name)
        .find(|replica| replica.is_serving());
    serving
        .and_then(|replica| running.service_of(replica))
        .or_else(|| Some(running.previous_version(name)?.0))
        .or(current)
}

fn majors(old: &ContainerSpec, new: &ContainerSpec) -> Option<(u32, u32)> {
    old.postgres_major().zip(new.postgres_major())
}

/// Returns true if `new` converts data, and both tags show that it has to.
pub(super) fn changes_major(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    !new.conversion_steps().is_empty()
        && majors(&old.container, &new.container).is_some_and(|(old, new)| old != new)
}

/// Returns true if an upgrade finds the volume at `target` of `old` under another path.
pub(super) fn follows_mount(old: &ServiceSpec, new: &ServiceSpec, target: &str) -> bool {
    let (Some(before), Some(after)) = (
        old.container.postgres_mount(),
        new.container.postgres_mount(),
    ) else {
        return false;
    };

    !new.conversion_steps().is_empty() && before.target == target && before.source == after.source
}

/// Returns the databases that would get data from before a conversion that they no longer have.
pub(super) fn unconverted(running: &Deployment, transfers: &[Transfer]) -> Vec<ServiceName> {
    let spec = running.spec();
    let is_older = |name: &ServiceName, service: &ServiceSpec| {
        let key = service.volume_of(spec.postgres_data(service)?)?;
        let volume = &spec.volumes.get(key)?.engine_name;
        let transfer = transfers.iter().find(|transfer| {
            transfer.origin.is_none() && transfer.snapshots.contains_key(volume)
        })?;

        let [current, restored] = [&running.migrated.volumes, &transfer.migrations]
            .map(|marks| Some(marks.get(volume)?.get(name)?.passed));
        if service.pre_start.is_empty() {
            return Some(current > restored);
        }

        // The service's steps convert only the data of the version before it.
        Some(running.revisions.values().any(|revision| {
            let earlier = revision.spec.services.get(name);
            let steps = earlier.map_or(&[][..], ServiceSpec::conversion_steps);

            !steps.is_empty()
                && steps != service.conversion_steps()
                && revision.release.has_served()
                && revision.release.migrations.get(name).copied() > restored
        }))
    };

    spec.services
        .iter()
        .filter(|(name, service)| is_older(name, service) == Some(true))
        .map(|(name, _)| name.clone())
        .collect()
}

/// Returns the databases that `spec` converts without a snapshot to return to.
pub(super) fn unsaved(
    state: &ClusterState,
    running: &Deployment,
    spec: &DeploymentSpec,
) -> Vec<ServiceName> {
    let is_unsaved = |name: &ServiceName, new: &ServiceSpec| {
        let old = last_writer(running, name)?;
        let (from, to) = majors(&old.container, &new.container)?;
        let key = new.volume_of(spec.postgres_data(new)?);

        Some(from < to && !key.is_some_and(|key| state.saves_before_update(spec, key)))
    };

    spec.services
        .iter()
        .filter(|_| running.name.is_ordinary())
        .filter(|(name, new)| is_unsaved(name, new) == Some(true))
        .map(|(name, _)| name.clone())
        .collect()
}

/// Rejects a return to an older major version that keeps the data.
///
/// # Errors
///
/// `validation_failed`.
pub(super) fn check_return(running: &Deployment, restored: &DeploymentSpec) -> Result<(), Error> {
    for (name, service) in &restored.services {
        if let Some(current) = last_writer(running, name)
            && let Some((from, to)) = majors(&current.container, &service.container)
            && to < from
            && restored.postgres_data(service).is_some()
        {
            return Err(refusal(name, from, to, &older_version(restored)));
        }
    }
    Ok(())
}

fn older_version(spec: &DeploymentSpec) -> String {
    format!(
        "the older version cannot read its data; `jaco rollback {} --data` brings back the data \
         from before the upgrade",
        spec.name
    )
}

fn refusal(name: &ServiceName, from: u32, to: u32, reason: &str) -> Error {
    let message = format!("{name} cannot change from PostgreSQL {from} to {to}: {reason}");
    Error::invalid("image", message)
}

/// Rejects the changes of a major version that cannot work, before the database stops for them.
///
/// # Errors
///
/// `validation_failed`, with the change that works.
pub(super) fn check(running: &Deployment, spec: &DeploymentSpec) -> Result<(), Error> {
    for replica in running.replicas.values().filter(|it| it.is_serving()) {
        let name = &replica.service;
        let (Some(old), Some(new)) = (running.service_of(replica), spec.services.get(name)) else {
            continue;
        };
        let Some((from, to)) = majors(&old.container, &new.container).filter(|(a, b)| a != b)
        else {
            continue;
        };

        let [old_volume, new_volume] =
            [(running.spec_of(replica).as_ref(), old), (spec, new)].map(|(spec, service)| {
                let mount = spec.postgres_data(service)?;
                let volume = service
                    .volume_of(mount)
                    .and_then(|key| spec.volumes.get(key));
                Some((&mount.source, volume.map(|volume| &volume.engine_name)))
            });
        if old_volume != new_volume {
            continue;
        }

        let mut unnamed = replica.observed.volumes.iter();
        let reason = if let Some(path) =
            unnamed.find(|path| new.keeps(path) && has_data(&old.container, from, path))
        {
            format!(
                "its data is in the volume without a name at {path}; first move that to a named \
                 volume there, with `jaco backup export` and `jaco volume import`"
            )
        } else if new_volume.is_none() {
            continue;
        } else if to < from {
            older_version(spec)
        } else if from < VERSIONED_FOLDERS_SINCE && is_outside_mount(&new.container, to) {
            format!(
                "the new image keeps its data elsewhere; in the compose file, change its mount \
                 from {OLD_POSTGRES_DATA} to {POSTGRES_HOME}"
            )
        } else {
            continue;
        };

        return Err(refusal(name, from, to, &reason));
    }
    Ok(())
}

/// Returns true if a volume without a name at `path` has the data of a container.
fn has_data(container: &ContainerSpec, major: u32, path: &str) -> bool {
    let data = match container.environment.get("PGDATA") {
        Some(data) => data.clone(),
        None if major < VERSIONED_FOLDERS_SINCE => OLD_POSTGRES_DATA.to_owned(),
        None => format!("{POSTGRES_HOME}/{major}/docker"),
    };
    let mount = container.postgres_mount();

    is_inside(&data, path) && mount.is_none_or(|mount| !is_inside(&mount.target, path))
}

fn is_outside_mount(container: &ContainerSpec, major: u32) -> bool {
    let mount = container.postgres_mount();

    major >= VERSIONED_FOLDERS_SINCE
        && !container.environment.contains_key("PGDATA")
        && mount.is_some_and(|mount| is_inside(&mount.target, OLD_POSTGRES_DATA))
}
