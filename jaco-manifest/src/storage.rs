//! Classifies each mount by where its contents are. See `docs/concepts/placement.md`.

use std::collections::BTreeSet;

use super::host_access::normal;
use super::spec::{
    DeploymentSpec, Mount, MountSource, NetworkMode, Placement, ServiceSpec, VolumeSpec,
};

/// Directories of the host whose contents do not outlive a reboot.
const VOLATILE: [&str; 5] = ["/dev", "/proc", "/sys", "/run", "/var/run"];

/// The values of `driver_opts.type` for a file system on a server.
const NETWORK_FILE_SYSTEMS: [&str; 6] = ["ceph", "cifs", "glusterfs", "nfs", "nfs4", "smb3"];

/// The place of a mount's contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MountStorage {
    /// Nothing that outlives a container or differs between nodes, such as `/etc/localtime`.
    None,
    /// A socket, a device or a disposable path of the host.
    HostResource,
    /// A server that every node can reach.
    Remote,
    /// A volume that JACO manages on one node.
    Volume,
    /// A path of the host, or the name of an external volume. JACO cannot copy either.
    HostData(String),
}

impl VolumeSpec {
    /// Returns true if the data is on a disk of the node, also through `driver_opts`.
    pub(crate) fn is_on_disk(&self) -> bool {
        !self.external
            && !self.is_remote()
            && self
                .driver
                .as_deref()
                .is_none_or(|driver| driver == "local")
            && self
                .driver_opts
                .get("type")
                .is_none_or(|kind| kind != "tmpfs")
    }

    fn is_remote(&self) -> bool {
        let kind = self.driver_opts.get("type");

        kind.is_some_and(|kind| NETWORK_FILE_SYSTEMS.contains(&kind.as_str()))
    }
}

impl DeploymentSpec {
    /// Returns the kind of place in which a mount keeps its files.
    pub fn storage(&self, service: &ServiceSpec, mount: &Mount) -> MountStorage {
        match &mount.source {
            MountSource::Volume { key, .. } => match self.volumes.get(key) {
                Some(volume) if volume.external => {
                    MountStorage::HostData(volume.engine_name.clone())
                }
                Some(volume) if volume.is_remote() => MountStorage::Remote,
                _ => MountStorage::Volume,
            },
            MountSource::Anonymous if service.keeps(&mount.target) => MountStorage::Volume,
            MountSource::Files(_) if service.volume_of(mount).is_some() => MountStorage::Volume,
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

    /// Returns true if a service mounts remote storage, and nothing of its node.
    pub fn has_only_remote_data(&self, service: &ServiceSpec) -> bool {
        let mounts = service.container.mounts.iter();

        service.is_stateful()
            && !service.has_unnamed_volume()
            && mounts
                .map(|mount| self.storage(service, mount))
                .all(|storage| matches!(storage, MountStorage::None | MountStorage::Remote))
    }

    /// Returns the Docker names of a service's volumes that are on one node.
    pub fn local_volumes<'a>(&'a self, service: &'a ServiceSpec) -> impl Iterator<Item = &'a str> {
        service
            .volume_keys()
            .filter_map(|key| self.volumes.get(key))
            .filter(|volume| !volume.external && !volume.is_remote())
            .map(|volume| volume.engine_name.as_str())
    }

    /// Returns the Docker names of a service's volumes that stand for a disk or a path of the host.
    pub fn device_volumes(&self, service: &ServiceSpec) -> Vec<String> {
        service
            .volume_keys()
            .filter_map(|key| self.volumes.get(key))
            .filter(|volume| !volume.external && !volume.is_remote() && !volume.is_plain())
            .map(|volume| volume.engine_name.clone())
            .collect()
    }

    /// Returns the host data that a service writes, or reads while another service writes it. A
    /// path that nothing writes may be the same on all nodes.
    pub fn host_data(&self, service: &ServiceSpec) -> BTreeSet<String> {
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

    /// Returns true if all replicas of a service run on the node of its host data: because another
    /// service mounts that too, or because `jaco.yaml` does not set `volumes: per-node`.
    pub fn shares_host_data(&self, service: &ServiceSpec) -> bool {
        let users = |path: &str| {
            self.tying_services()
                .filter(|user| {
                    self.host_mounts(user)
                        .any(|(other, _)| overlaps(path, &other))
                })
                .count()
        };

        !service.spans_nodes()
            && self
                .host_data(service)
                .iter()
                .any(|path| users(path) > 1 || service.shares_volumes)
    }

    /// Returns the host data of a service, and of all services that it must share a node with.
    pub fn connected_host_data(&self, service: &ServiceSpec) -> BTreeSet<String> {
        let mut connected = self.host_data(service);
        if !self.shares_host_data(service) {
            return connected;
        }

        let mut others: Vec<_> = self
            .tying_services()
            .map(|other| self.host_data(other))
            .collect();
        while let Some(position) = others.iter().position(|paths| {
            paths
                .iter()
                .any(|path| connected.iter().any(|known| overlaps(path, known)))
        }) {
            connected.append(&mut others.swap_remove(position));
        }
        connected
    }

    /// Returns true if all replicas of a service use the same data, so that it has one node.
    pub fn has_one_home(&self, service: &ServiceSpec) -> bool {
        !self.splits_volumes(service) || self.shares_host_data(service)
    }

    /// Returns true if a service uses a path, a device or the network of its host, and neither its
    /// data nor its files choose that host.
    pub fn needs_its_host(&self, service: &ServiceSpec) -> bool {
        let uses_host = service.network_mode == NetworkMode::Host
            || !service.container.devices.is_empty()
            || service.container.mounts.iter().any(|mount| {
                matches!(
                    self.storage(service, mount),
                    MountStorage::HostData(_) | MountStorage::HostResource
                )
            });

        uses_host
            && service.constraints.is_empty()
            && matches!(service.placement, Placement::Spread | Placement::Pack)
            && self.host_data(service).is_empty()
            && self.local_volumes(service).next().is_none()
    }

    fn tying_services(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.services
            .values()
            .filter(|service| !service.spans_nodes())
    }

    /// Returns the mounts of a service whose data belongs to its host.
    pub fn host_mounts<'a>(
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

/// Returns true if two normalized paths are equal, or one is inside the other.
pub fn overlaps(path: &str, other: &str) -> bool {
    is_inside(path, other) || is_inside(other, path)
}

/// Returns true if `path` is `directory` or lies below it.
pub fn is_inside(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns true for a path with no data of the service. A monitor mounts `/` to measure its host.
pub fn is_volatile(path: &str) -> bool {
    path == "/" || is_socket(path) || VOLATILE.iter().any(|directory| is_inside(path, directory))
}

/// Returns true if the path ends in `.sock`.
pub fn is_socket(path: &str) -> bool {
    path.rsplit('.').next() == Some("sock")
}
