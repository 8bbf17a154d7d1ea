//! The port for backups of the cluster and for the store of volumes.

use std::io;
use std::sync::Arc;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::error::Error;
use jaco_core::ports::backup_store::BackupFile;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::RepositoryFiles;
use jaco_core::ports::{BackupStore, BackupStoreError, SealError};

/// The archive format and the stores.
pub trait BackupMedia: Send + Sync {
    /// Returns the store for a destination.
    fn store(&self, destination: &Destination) -> Result<Box<dyn BackupStore>, BackupError>;

    /// Returns the files of the repositories at a destination.
    fn repositories(
        &self,
        destination: &Destination,
    ) -> Result<Arc<dyn RepositoryFiles>, BackupError>;

    /// Returns an encrypted archive of a state and its blobs. Blocks the thread.
    fn write(&self, meta: &BackupMeta, state: &ClusterState) -> Result<Box<dyn Archive>, Error>;

    /// Restores an archive into a scratch directory and returns the state that a member would load
    /// from it. Blocks the thread.
    fn restore(&self, file: Box<dyn BackupFile>) -> Result<ClusterState, Error>;
}

/// The reason why a scheduled backup failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    #[error("{path}: {source}")]
    NoRoom { path: String, source: io::Error },
    #[error("backup was written but its test restore failed: {0}")]
    NotRestorable(Box<BackupError>),
    #[error("the restored state differs from the saved one")]
    StateDiffers,
    #[error("timed out after an hour")]
    Timeout,
    #[error(transparent)]
    Store(#[from] BackupStoreError),
    #[error(transparent)]
    Credentials(#[from] SealError),
    #[error(transparent)]
    Archive(#[from] Error),
}
