use std::collections::BTreeSet;

use super::host_access::normal;
use super::spec::{DeploymentSpec, Mount, MountSource, ServiceSpec, VolumeSpec};

const VOLATILE: [&str; 5] = ["/dev", "/proc", "/sys", "/run", "/var/run"];

const NETWORK_FILE_SYSTEMS: [&str; 6] = ["ceph", "cifs", "glusterfs", "nfs", "nfs4", "smb3"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MountStorage {
    None,
    HostResource,
    Remote,
    Volume,
    HostData(String),
}

impl VolumeSpec {
    fn is_remote(&self) -> bool {
        let kind = self.driver_opts.get("type");

        kind.is_some_and(|kind| NETWORK_FILE_SYSTEMS.contains(&kind.as_str()))
    }
}

impl DeploymentSpec {
    pub(crate) fn storage(&self, service: &ServiceSpec, mount: &Mount) -> MountStorage {
        match &mount.source {
            MountSource::Volume { key, .. } => match self.volumes.get(key) {
                Some(volume) if volume.external => {
                    MountStorage::HostData(volume.engine_name.clone())
                }
                Some(volume) if volume.is_remote() => MountStorage::Remote,
                _ => MountStorage::Volume,
            },
            MountSource::Anonymous if service.keeps(&mount.target) => MountStorage::Volume,
            MountSource::Bind(bind) if !bind.is_system_file() => {
                let path = normal(&bind.path);
                if is_volatile(&path) || service.disposable.contains(&mount.target) {
                    MountStorage::HostResource
                } else {
                    MountStorage::HostData(path)
                }
            }
            _ => MountStorage::None,
        }
    }

    pub(crate) fn has_only_remote_data(&self, service: &ServiceSpec) -> bool {
        let mounts = service.container.mounts.iter();

        service.is_stateful()
            && mounts
                .map(|mount| self.storage(service, mount))
                .all(|storage| matches!(storage, MountStorage::None | MountStorage::Remote))
    }

    pub(crate) fn device_volumes(&self, service: &ServiceSpec) -> Vec<String> {
        service
            .volume_keys()
            .filter_map(|key| self.volumes.get(key))
            .filter(|volume| !volume.external && !volume.is_remote() && !volume.is_plain())
            .map(|volume| volume.engine_name.clone())
            .collect()
    }

    pub(crate) fn host_data(&self, service: &ServiceSpec) -> BTreeSet<String> {
        let is_written = |path: &str| {
            self.tying_services()
                .flat_map(|other| self.host_mounts(other))
                .any(|(other, mount)| !mount.read_only && overlaps(path, &other))
        };

        self.host_mounts(service)
            .filter(|(path, mount)| !mount.read_only || is_written(path))
            .map(|(path, _)| path)
            .collect()
    }

    fn tying_services(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.services
            .values()
            .filter(|service| !service.spans_nodes())
    }

    pub(crate) fn host_mounts<'a>(
        &'a self,
        service: &'a ServiceSpec,
    ) -> impl Iterator<Item = (String, &'a Mount)> {
        service
            .container
            .mounts
            .iter()
            .filter_map(|mount| match self.storage(service, mount) {
                MountStorage::HostData(path) => Some((path, mount)),
                _ => None,
            })
    }
}

pub(crate) fn overlaps(path: &str, other: &str) -> bool {
    is_inside(path, other) || is_inside(other, path)
}

pub(crate) fn is_inside(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

pub(crate) fn is_volatile(path: &str) -> bool {
    path == "/" || is_socket(path) || VOLATILE.iter().any(|directory| is_inside(path, directory))
}

pub(crate) fn is_socket(path: &str) -> bool {
    path.rsplit('.').next() == Some("sock")
}
