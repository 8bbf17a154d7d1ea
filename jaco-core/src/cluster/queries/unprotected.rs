//! Finds the data that services write and that no backup includes.

use std::collections::BTreeSet;

use crate::cluster::volumes::unnamed;
use crate::cluster::{ClusterState, written_binds};
use crate::id::ServiceName;
use crate::manifest::spec::{DeploymentSpec, MountSource, ServiceKind, ServiceSpec};
use crate::manifest::storage::MountStorage;
use crate::notice::Notice;

/// The places on a node that copies do not include.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DataPlace {
    UnnamedVolume,
    HostPath,
    /// Its path is that in the project.
    WrittenBind,
}

/// A path in a service's containers whose contents stay on their node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LocalData {
    pub(crate) place: DataPlace,
    pub(crate) service: ServiceName,
    pub(crate) path: String,
}

/// Returns the unnamed volumes that a service has had, its writable paths of the host and its
/// written binds.
pub(crate) fn local_data(
    state: &ClusterState,
    spec: &DeploymentSpec,
    (name, service): (&ServiceName, &ServiceSpec),
) -> BTreeSet<LocalData> {
    let data = |place, path: &str| LocalData {
        place,
        service: name.clone(),
        path: path.to_owned(),
    };

    let held = state.volumes.get(&spec.name).into_iter();
    let keys = held.flat_map(|volumes| unnamed(volumes, name, service));
    let volumes =
        keys.filter_map(|key| Some(data(DataPlace::UnnamedVolume, key.split_once(':')?.1)));

    let mounts = service.container.mounts.iter();
    let binds =
        mounts.filter(|mount| !mount.read_only && matches!(mount.source, MountSource::Bind(_)));
    let binds = binds.map(|mount| data(DataPlace::HostPath, &mount.target));

    let written = state
        .deployments
        .get(&spec.name)
        .into_iter()
        .flat_map(|deployment| {
            written_binds::of_service(state.volumes.get(&spec.name), deployment, (name, service))
        })
        .filter(|bind| bind.is_copy)
        .map(|bind| data(DataPlace::WrittenBind, &bind.path));

    volumes.chain(binds).chain(written).collect()
}

/// Data that is in no backup, although its deployment has backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnprotectedData {
    /// The volume, as `<deployment>/<key>` or `<deployment>/<service>:<path>`.
    pub name: String,
    pub problem: String,
    pub advice: String,
}

impl UnprotectedData {
    /// Returns the problem and the advice in one line.
    pub fn notice(&self) -> Notice {
        Notice::Problem {
            problem: self.problem.clone(),
            advice: self.advice.clone(),
        }
    }
}

/// Returns the data that the backups of a deployment omit, unless its files choose that. A volume
/// that only an image declares is known once a container has had it.
pub fn unprotected(state: &ClusterState, spec: &DeploymentSpec) -> Vec<UnprotectedData> {
    if !asks_for_backups(state, spec) {
        return Vec::new();
    }

    let deployment = &spec.name;
    let named = spec.volumes.iter().filter(|(key, volume)| {
        volume.is_plain() && !spec.policies.contains_key(*key) && is_written(spec, key)
    });
    let named = named.map(|(key, _)| UnprotectedData {
        name: format!("{deployment}/{key}"),
        problem: format!("volume {deployment}/{key} is in no backup"),
        advice: "give it a `backup` in jaco.yaml, or set its `backup: off`".to_owned(),
    });

    let services = spec
        .services
        .iter()
        .filter(|(_, service)| service.kind == ServiceKind::Service);
    let local = services
        .flat_map(|service| kept_local_data(state, spec, service))
        .map(|data| {
            let name = format!("{deployment}/{}:{}", data.service, data.path);
            let what = match data.place {
                DataPlace::UnnamedVolume => "a volume without a name",
                DataPlace::HostPath => "a path of the host",
                DataPlace::WrittenBind => "a bind with writes",
            };
            let advice = if data.place == DataPlace::WrittenBind {
                written_binds::advice(&data.path)
            } else {
                format!(
                    "move its data to a named volume, or list {} as `disposable` in jaco.yaml",
                    data.path
                )
            };

            UnprotectedData {
                problem: format!("{name} is {what}, and is in no backup"),
                advice,
                name,
            }
        });

    let unstored = store_obstacle(state).map(|(reason, advice)| UnprotectedData {
        name: deployment.to_string(),
        problem: format!("no volume of {deployment} is backed up, because {reason}"),
        advice: advice.to_owned(),
    });

    unstored.into_iter().chain(named).chain(local).collect()
}

/// Returns true if the files have a `backup`. That of the deployment leaves no policy in the spec
/// if no volume can be copied.
fn asks_for_backups(state: &ClusterState, spec: &DeploymentSpec) -> bool {
    if !spec.policies.is_empty() {
        return spec.policies.values().any(|policy| policy.backup.is_some());
    }

    // Most deployments have no such data, and are spared the parser.
    spec.services
        .iter()
        .any(|service| !local_data(state, spec, service).is_empty())
        && state
            .deployments
            .get(&spec.name)
            .is_some_and(|running| running.revision().bundle.has_general_backup())
}

/// Returns the reason why no backup can be stored, and the advice.
fn store_obstacle(state: &ClusterState) -> Option<(&'static str, &'static str)> {
    if state.volume_copies.store.is_none() {
        return Some(("there is no store", "set one with `jaco backup store`"));
    }

    state.store.is_read_only.then_some((
        "the store is read-only",
        "after your restores, set a writable one with `jaco backup store`",
    ))
}

fn is_written(spec: &DeploymentSpec, key: &str) -> bool {
    let mut mounts = spec
        .mounting(key)
        .flat_map(|(_, service)| &service.container.mounts);
    mounts.any(|mount| {
        let is_volume = matches!(&mount.source, MountSource::Volume { key: own, .. } if own == key);
        is_volume && !mount.read_only
    })
}

/// Returns the local data of a service that is worth keeping, including declared unnamed volumes
/// that do not exist yet.
fn kept_local_data(
    state: &ClusterState,
    spec: &DeploymentSpec,
    (name, service): (&ServiceName, &ServiceSpec),
) -> BTreeSet<LocalData> {
    let mut all = local_data(state, spec, (name, service));

    for mount in &service.container.mounts {
        match &mount.source {
            MountSource::Anonymous => drop(all.insert(LocalData {
                place: DataPlace::UnnamedVolume,
                service: name.clone(),
                path: mount.target.clone(),
            })),
            MountSource::Bind(_)
                if !matches!(spec.storage(service, mount), MountStorage::HostData(_)) =>
            {
                all.retain(|data| data.path != mount.target);
            }
            _ => {}
        }
    }

    all.retain(|data| service.keeps(&data.path));
    all
}

/// Returns a path at which a service keeps data that no snapshot can include.
pub(crate) fn uncopied_path(
    state: &ClusterState,
    spec: &DeploymentSpec,
    name: &ServiceName,
) -> Option<String> {
    let service = spec.services.get_key_value(name)?;

    // A program that rewrites its configuration must not make its next update fail.
    kept_local_data(state, spec, service)
        .into_iter()
        .find(|data| data.place != DataPlace::WrittenBind)
        .map(|data| data.path)
}

/// Returns a notice if `promote_after` can take a healthy service down, as in a cluster of two.
pub fn fragile_lease(state: &ClusterState, spec: &DeploymentSpec) -> Option<Notice> {
    let (key, _) = spec
        .policies
        .iter()
        .find(|(_, policy)| policy.promote_after.is_some())?;

    (state.nodes.len() == 2).then(|| Notice::LeaseOnTwoNodes {
        key: key.to_string(),
    })
}
