//! The port for backups of the cluster and for the store of volumes.

use std::sync::Arc;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::error::Error;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::RepositoryFiles;
use jaco_core::ports::{BackupStoreError, SealError};

/// The archive format and the stores.
pub trait BackupMedia: Send + Sync {
    /// Returns the files of the repositories at a destination.
    fn repositories(
        &self,
        destination: &Destination,
    ) -> Result<Arc<dyn RepositoryFiles>, BackupError>;

    /// Returns an encrypted archive of a state and its blobs. Blocks the thread.
    fn write(&self, meta: &BackupMeta, state: &ClusterState) -> Result<Box<dyn Archive>, Error>;
}

/// The reason why a store cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    #[error("timed out after an hour")]
    Timeout,
    #[error(transparent)]
    Store(#[from] BackupStoreError),
    #[error(transparent)]
    Credentials(#[from] SealError),
    #[error(transparent)]
    Archive(#[from] Error),
}
