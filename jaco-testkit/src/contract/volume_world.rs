//! The ports and fixtures that the suites for volumes use.

use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::labels::{CLUSTER_LABEL, DEPLOYMENT_LABEL, VOLUME_LABEL};
use jaco_core::ports::ContainerRuntime;
use jaco_core::ports::volume_copies::{RepositoryFiles, VolumeHelpers, WorkerMounts};
use jaco_core::ports::volume_store::VolumeStore;

use super::container_world;

pub(super) const DEPLOYMENT: &str = "contract";
/// The name under which a worker finds its volume.
pub(super) const MOUNT: &str = "data";

/// The ports of an engine without volumes, and direct access to its disk.
pub struct World<'a> {
    pub runtime: &'a dyn ContainerRuntime,
    pub store: &'a dyn VolumeStore,
    pub helpers: &'a dyn VolumeHelpers,
    /// A store without any repository.
    pub repositories: &'a dyn RepositoryFiles,
    /// Only `cluster` and `running` are used.
    pub containers: container_world::World,
    /// Replaces the data of the existing volume with this name.
    pub set_data: &'a dyn Fn(&str, &str),
    /// Returns the data of the volume with this name.
    pub data: &'a dyn Fn(&str) -> String,
}

impl World<'_> {
    /// Returns the spec of a volume, with the labels that the core sets.
    pub(super) fn volume(&self, key: &str) -> VolumeSpec {
        let labels = [
            (CLUSTER_LABEL, self.containers.cluster.as_str()),
            (DEPLOYMENT_LABEL, DEPLOYMENT),
            (VOLUME_LABEL, key),
        ];

        VolumeSpec {
            engine_name: format!("jaco_{DEPLOYMENT}_{key}"),
            labels: labels
                .map(|(label, value)| (label.to_owned(), value.to_owned()))
                .into(),
            ..VolumeSpec::default()
        }
    }
}

pub(super) fn read_only(volume: &VolumeSpec) -> WorkerMounts {
    WorkerMounts {
        volumes: [(MOUNT.to_owned(), volume.clone())].into(),
        ..WorkerMounts::default()
    }
}

pub(super) fn writable(volume: &VolumeSpec) -> WorkerMounts {
    WorkerMounts {
        is_writable: true,
        ..read_only(volume)
    }
}
