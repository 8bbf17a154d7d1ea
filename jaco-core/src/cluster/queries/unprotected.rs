//! Finds the data that has only one copy.

use std::collections::BTreeSet;

use super::copy_policies::is_split;
use crate::cluster::ClusterState;
use crate::id::ServiceName;
use crate::manifest::spec::VolumeSpec;
use crate::manifest::spec::{DeploymentSpec, MountSource, ServiceKind, ServiceSpec};
use crate::manifest::storage::MountStorage;
use crate::notice::Notice;

/// The places on a node that copies do not include.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DataPlace {
    /// A volume of which each replica or node has its own.
    OwnVolume,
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
        .map(|mount| data(DataPlace::OwnVolume, mount.target));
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
                DataPlace::OwnVolume => "each replica or node has its own volume there",
                DataPlace::HostPath => {
                    "it is a path of the host or a volume that JACO does not manage"
                }
            };

            UnprotectedData {
                problem: format!("{name} has only one copy, and is in no backup: {what}"),
                advice: format!(
                    "move its data to a named volume on one node, or list {} as `disposable` in \
                     jaco.yaml",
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
            Some(_) if spec.is_synchronous(key) => {}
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
    all.retain(|data| data.place == DataPlace::OwnVolume);

    let per_node = service.volume_mounts().filter(|mount| {
        let is_plain = spec
            .volumes
            .get(mount.key)
            .is_some_and(VolumeSpec::is_plain);
        let is_backed_up = spec
            .policy(mount.key)
            .and_then(|policy| policy.backup.as_ref())
            .is_some_and(|backup| !backup.is_implied);
        !mount.read_only && is_plain && is_split(spec, mount.key) && !is_backed_up
    });
    all.extend(per_node.map(|mount| LocalData {
        place: DataPlace::OwnVolume,
        service: name.clone(),
        path: mount.target.to_owned(),
    }));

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
