//! The Docker volumes on this node.

use std::collections::BTreeMap;

use async_trait::async_trait;

use super::RuntimeError;
use super::container_runtime::{Archive, ContainerRequest};
use crate::cluster::volumes::VolumeId;
use crate::id::{ClusterId, ReplicaId};
use crate::manifest::spec::VolumeSpec;
use crate::time::Timestamp;

pub use crate::cluster::engine::{EntryBody, LocalVolume, VolumeEntry};

/// Exports, imports and removes entire volumes, using tar archives.
#[async_trait]
pub trait VolumeStore: Send + Sync + 'static {
    /// Lists the volumes of the cluster's deployments.
    async fn list(&self, cluster: &ClusterId) -> Result<Vec<LocalVolume>, RuntimeError>;

    /// Returns the names of the volumes without labels.
    async fn unlabelled(&self) -> Result<Vec<String>, RuntimeError>;

    /// Returns the labels of a volume, or `None` if it does not exist.
    async fn labels(&self, name: &str) -> Result<Option<BTreeMap<String, String>>, RuntimeError>;

    /// Returns a lasting name for the disk that is mounted at a volume's directory, if one is.
    async fn own_disk(&self, _name: &str) -> Result<Option<String>, RuntimeError> {
        Ok(None)
    }

    /// Returns true if a volume is empty. Creates the volume if it does not exist. The caller
    /// checks who owns one without labels.
    async fn is_empty(&self, volume: &VolumeSpec) -> Result<bool, RuntimeError>;

    /// Returns false if a volume is listed, but its directory is gone or is a dangling link.
    async fn has_directory(&self, _name: &str) -> Result<bool, RuntimeError> {
        Ok(true)
    }

    /// Returns the modification time of a volume's directory, if that is empty, or the zero time if
    /// it is gone.
    async fn empty_since(&self, name: &str) -> Result<Option<Timestamp>, RuntimeError>;

    /// Unpacks an archive into a volume. After an error, the volume may hold part of it.
    async fn fill(&self, name: &str, archive: Box<dyn Archive>) -> Result<(), RuntimeError>;

    /// Removes a volume and its data. Succeeds if it does not exist.
    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError>;

    /// Pauses or resumes a replica's container. Does nothing if it is not running.
    async fn pause(&self, replica: &ReplicaId, pause: bool) -> Result<(), RuntimeError>;

    /// Cleans up after volume copies that were interrupted by a crash.
    async fn close_all(&self) -> Result<(), RuntimeError>;

    /// Returns access to single files. Without it, each container gets its own copy of a bind.
    fn entries(&self) -> Option<&dyn VolumeEntries> {
        None
    }
}

/// Reads and writes single files of volumes.
#[async_trait]
pub trait VolumeEntries: Send + Sync {
    /// Returns the entries at and below those of `paths` that exist. A path whose tar archive
    /// takes the total over `max_bytes` is one entry of the type [`EntryBody::Other`].
    async fn read_entries(
        &self,
        volume: &str,
        paths: &[String],
        max_bytes: usize,
    ) -> Result<Vec<VolumeEntry>, RuntimeError>;

    /// Creates or replaces entries. Creates the volume if it does not exist.
    async fn write_entries(
        &self,
        volume: &VolumeSpec,
        entries: &[VolumeEntry],
    ) -> Result<(), RuntimeError>;

    /// Returns the user and group that a container would run as, if it or its image names one.
    async fn container_user(
        &self,
        request: &ContainerRequest,
    ) -> Result<Option<(u32, u32)>, RuntimeError>;
}

/// The volumes of one node, as accessed by any member of the cluster.
#[async_trait]
pub trait NodeVolumes: Send + Sync + 'static {
    /// Lists the volumes of the cluster's deployments.
    async fn list(&self) -> Result<Vec<LocalVolume>, String>;

    /// Returns the labels of a Docker volume of any owner, or `None` if it does not exist.
    async fn labels(&self, id: &VolumeId) -> Result<Option<BTreeMap<String, String>>, String>;

    /// Returns the contents of a volume as an archive: those of a snapshot, unless `live` is set.
    async fn read(&self, id: &VolumeId, live: bool) -> Result<Box<dyn Archive>, String>;

    /// Restores an archive into a new or empty volume. The volume is removed on failure.
    async fn fill(
        &self,
        id: &VolumeId,
        volume: &VolumeSpec,
        archive: Box<dyn Archive>,
    ) -> Result<(), String>;

    /// Removes a volume and its data.
    async fn remove(&self, id: &VolumeId) -> Result<(), String>;
}
