//! Finds the copies that a volume gets, and the data that has none.
//!
//! Without a key in `jaco.yaml`, a volume is backed up once there is a store, and has a standby
//! copy once there is a second node. Neither needs another deploy.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::cluster::ClusterState;
use crate::id::ServiceName;
use crate::manifest::spec::{DeploymentSpec, MountSource, ServiceKind, ServiceSpec};
use crate::manifest::storage::MountStorage;
use crate::manifest::volume_policy::BackupPolicy;
use crate::notice::Notice;

impl ClusterState {
    /// Returns the backups that a volume gets.
    pub fn backup_policy<'a>(
        &self,
        spec: &'a DeploymentSpec,
        key: &str,
    ) -> Option<&'a BackupPolicy> {
        let backup = spec.policy(key)?.backup.as_ref()?;

        let is_possible = || self.has_writable_store() && !is_split(spec, key);
        (!backup.is_implied || is_possible()).then_some(backup)
    }

    /// Returns the interval of the standby copy that a volume gets.
    pub fn standby_interval(&self, spec: &DeploymentSpec, key: &str) -> Option<Duration> {
        let policy = spec.policy(key)?;
        let is_possible = || self.nodes.len() > 1 && !is_split(spec, key);

        policy
            .standby
            .filter(|_| !policy.is_standby_implied || is_possible())
    }

    /// Returns true if a volume is backed up before an update that may change it.
    pub(crate) fn saves_before_update(&self, spec: &DeploymentSpec, key: &str) -> bool {
        self.backup_policy(spec, key)
            .is_some_and(|backup| backup.on_update.unwrap_or(self.has_writable_store()))
    }

    fn has_writable_store(&self) -> bool {
        self.volume_copies.store.is_some() && !self.has_read_only_store()
    }
}

/// The places on a node that copies do not include.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DataPlace {
    /// The volumes without a name of a service with several replicas.
    UnnamedVolume,
    HostPath,
}

/// A path in a service's containers whose contents stay on their node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LocalData {
    pub(crate) place: DataPlace,
    pub(crate) service: ServiceName,
    pub(crate) path: String,
}

/// Returns the writable paths of the host of a service, and the volumes that each replica has of
/// its own.
pub(crate) fn local_data((name, service): (&ServiceName, &ServiceSpec)) -> BTreeSet<LocalData> {
    let data = |place, path: &str| LocalData {
        place,
        service: name.clone(),
        path: path.to_owned(),
    };

    let volumes = service
        .volume_mounts()
        .filter(|mount| service.has_volume_per_replica(mount.key))
        .map(|mount| data(DataPlace::UnnamedVolume, mount.target));
    let paths = service
        .container
        .mounts
        .iter()
        .filter(|mount| !mount.read_only && matches!(mount.source, MountSource::Bind(_)))
        .map(|mount| data(DataPlace::HostPath, &mount.target));

    volumes.chain(paths).collect()
}

/// Data that has only one copy, or lacks the backups that its files ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnprotectedData {
    /// The deployment, or the place as `<deployment>/<service>:<path>`.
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

/// Returns the data of a deployment that a dead disk would take, unless its files choose that.
pub fn unprotected(state: &ClusterState, spec: &DeploymentSpec) -> Vec<UnprotectedData> {
    let mut all = Vec::from_iter(without_store(state, spec));
    all.extend(left_out(spec));
    all
}

/// Returns the data of a deployment that no backup can include, unless its files ask for none.
pub fn left_out(spec: &DeploymentSpec) -> Vec<UnprotectedData> {
    let deployment = &spec.name;
    let services = spec
        .services
        .iter()
        .filter(|_| spec.default_policy.backup.is_some());

    let uncopied = services
        .flat_map(|service| uncopied(spec, service))
        .map(|data| {
            let name = format!("{deployment}/{}:{}", data.service, data.path);
            let what = match data.place {
                DataPlace::UnnamedVolume => "each replica has its own volume there",
                DataPlace::HostPath => {
                    "it is a path of the host or a volume that JACO does not manage"
                }
            };

            UnprotectedData {
                problem: format!("{name} has only one copy, and is in no backup: {what}"),
                advice: format!(
                    "move its data to a named volume, or list {} as `disposable` in jaco.yaml",
                    data.path
                ),
                name,
            }
        });
    uncopied.collect()
}

/// Returns the volumes that only a store would protect, or whose `backup` needs one.
fn without_store(state: &ClusterState, spec: &DeploymentSpec) -> Option<UnprotectedData> {
    let (reason, advice) = match state.volume_copies.store {
        None => ("there is no store", "set one with `jaco backup store`"),
        Some(_) if state.store.is_read_only => (
            "the store is read-only",
            "after your restores, set a writable one with `jaco backup store`",
        ),
        Some(_) => return None,
    };

    let deployment = &spec.name;
    let mut single = Vec::new();
    for key in spec.volumes.keys().filter(|key| is_written(spec, key)) {
        match spec.policy(key).and_then(|policy| policy.backup.as_ref()) {
            Some(backup) if !backup.is_implied => {
                return Some(UnprotectedData {
                    name: deployment.to_string(),
                    problem: format!("no volume of {deployment} is backed up, because {reason}"),
                    advice: advice.to_owned(),
                });
            }
            Some(_) if state.standby_interval(spec, key).is_none() && !is_split(spec, key) => {
                single.push(key.as_str());
            }
            _ => {}
        }
    }

    (!single.is_empty()).then(|| UnprotectedData {
        name: deployment.to_string(),
        problem: format!(
            "{deployment} has only one copy of {:.300}, because {reason}",
            single.join(", ")
        ),
        advice: format!("{advice}, or write `backup: off` in jaco.yaml"),
    })
}

/// Returns true for a volume of which each of several nodes may have its own.
fn is_split(spec: &DeploymentSpec, key: &str) -> bool {
    spec.mounting(key)
        .any(|(_, service)| spec.splits_volumes(service))
}

fn is_written(spec: &DeploymentSpec, key: &str) -> bool {
    spec.services.values().any(|service| {
        let mut mounts = service.volume_mounts();
        mounts.any(|mount| {
            mount.key == key && !mount.read_only && !service.has_volume_per_replica(key)
        })
    })
}

/// Returns the data of a service that is worth keeping, and that no copy can include.
fn uncopied(
    spec: &DeploymentSpec,
    (name, service): (&ServiceName, &ServiceSpec),
) -> BTreeSet<LocalData> {
    let mut all = local_data((name, service));
    all.retain(|data| data.place == DataPlace::UnnamedVolume);

    let on_host = service.container.mounts.iter().filter(|mount| {
        let has_driver = || {
            let volume = service
                .volume_of(mount)
                .and_then(|key| spec.volumes.get(key));
            volume.is_some_and(|volume| !volume.is_plain())
        };

        !mount.read_only
            && match spec.storage(service, mount) {
                MountStorage::HostData(_) => true,
                MountStorage::Volume => has_driver(),
                _ => false,
            }
    });
    all.extend(on_host.map(|mount| LocalData {
        place: DataPlace::HostPath,
        service: name.clone(),
        path: mount.target.clone(),
    }));

    all.retain(|data| service.kind == ServiceKind::Service && service.keeps(&data.path));
    all
}

/// Returns a path at which a service keeps data that is in no snapshot before an update.
pub(crate) fn unsaved_path(
    state: &ClusterState,
    spec: &DeploymentSpec,
    name: &ServiceName,
) -> Option<String> {
    let (name, service) = spec.services.get_key_value(name)?;

    // A bind of `./nginx.conf` without `:ro` must not stop the updates of its image.
    let unsaved = service.volume_mounts().find(|mount| {
        !mount.read_only
            && service.keeps(mount.target)
            && !spec.has_project_files(mount.key)
            && !state.saves_before_update(spec, mount.key)
    });
    unsaved
        .map(|mount| mount.target.to_owned())
        .or_else(|| Some(uncopied(spec, (name, service)).pop_first()?.path))
}

/// Returns a notice if `promote_after` can take a healthy service down, as in a cluster of two.
pub fn fragile_lease(state: &ClusterState, spec: &DeploymentSpec) -> Option<Notice> {
    let key = spec.volumes.keys().find(|key| {
        spec.policy(key)
            .is_some_and(|policy| policy.promote_after.is_some())
    })?;

    (state.nodes.len() == 2).then(|| Notice::LeaseOnTwoNodes {
        key: key.to_string(),
    })
}
