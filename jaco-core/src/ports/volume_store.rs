//! The volumes that the engine of this node has.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::RuntimeError;
use super::container_runtime::Archive;
use crate::cluster::volumes::VolumeId;
use crate::id::{ClusterId, DeploymentName, ReplicaId};
use crate::manifest::spec::VolumeSpec;

/// Copies whole volumes in and out, as tar archives, and removes them.
#[async_trait]
pub trait VolumeStore: Send + Sync + 'static {
    /// The volumes of the cluster's deployments.
    async fn list(&self, cluster: &ClusterId) -> Result<Vec<LocalVolume>, RuntimeError>;

    /// The names of the volumes without labels.
    async fn unlabelled(&self) -> Result<Vec<String>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Everything in a volume. The archive ends with an error if it breaks off.
    async fn read(&self, name: &str) -> Result<Box<dyn Archive>, RuntimeError>;

    /// Whether a volume has nothing in it; creates it if it is missing.
    async fn is_empty(&self, volume: &VolumeSpec) -> Result<bool, RuntimeError>;

    /// Unpacks an archive into a volume. After an error the volume may hold a part of it.
    async fn fill(&self, name: &str, archive: Box<dyn Archive>) -> Result<(), RuntimeError>;

    /// Removes a volume with all that is in it. A missing volume is no error.
    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError>;

    /// Freezes the processes of a replica's container, or lets them go on. A container that does
    /// not run is no error.
    async fn pause(&self, replica: &ReplicaId, pause: bool) -> Result<(), RuntimeError>;

    /// Removes what copies have left in the engine that a crash cut off.
    async fn close_all(&self) -> Result<(), RuntimeError>;
}

/// The volumes of one node, as the members of the cluster use them.
#[async_trait]
pub trait NodeVolumes: Send + Sync + 'static {
    /// The volumes of the cluster's deployments.
    async fn list(&self) -> Result<Vec<LocalVolume>, String>;

    /// Everything in a volume. Unless it is `live`, the containers that mount it are paused
    /// meanwhile.
    async fn read(&self, id: &VolumeId, live: bool) -> Result<Box<dyn Archive>, String>;

    /// Fills a new or an empty volume. After an error there is none.
    async fn fill(
        &self,
        id: &VolumeId,
        volume: &VolumeSpec,
        archive: Box<dyn Archive>,
    ) -> Result<(), String>;

    /// Removes a volume with all that is in it.
    async fn remove(&self, id: &VolumeId) -> Result<(), String>;
}

/// A volume of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalVolume {
    pub name: String,
    pub deployment: DeploymentName,
    /// Its key in the compose file.
    pub key: String,
}
