//! The error of all work on copies of volumes.

use std::time::Duration;

use jaco_core::ports::volume_worker::{JobFailure, JobFailureKind};
use jaco_core::ports::{BackupStoreError, RuntimeError};
use jaco_core::time::format_duration;

use crate::ports::BackupError;

/// The reason why work on copies of volumes failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    /// The text of a worker, a command or another node.
    #[error("{0}")]
    Failed(String),
    /// A disk has no room for a copy or a worker. The volume's data is unchanged.
    #[error("{0}")]
    NoRoom(String),
    /// Data of a snapshot is missing from its repository, or damaged.
    #[error("{0}")]
    Damaged(String),
    #[error(
        "the containers would have been paused for more than {}; set a longer `pause` for the \
         volume in jaco.yaml, such as 2m, or back up a dump with `pause: off`",
        format_duration(*.0)
    )]
    LongPause(Duration),
    #[error("{0}")]
    WrongPassword(String),
    #[error("{}", .0.message)]
    Refused(#[from] jaco_core::error::Error),
    #[error(transparent)]
    Engine(RuntimeError),
    #[error(transparent)]
    Store(#[from] BackupError),
    #[error(transparent)]
    Files(#[from] BackupStoreError),
    #[error("the backup has an invalid format: {0}")]
    Format(#[from] serde_json::Error),
    #[error(transparent)]
    Disk(#[from] std::io::Error),
}

impl From<JobFailure> for CopyError {
    fn from(failure: JobFailure) -> Self {
        match failure.kind {
            JobFailureKind::NoRoom => Self::NoRoom(failure.message),
            JobFailureKind::Damaged => Self::Damaged(failure.message),
            JobFailureKind::WrongPassword => Self::WrongPassword(failure.message),
            _ => Self::Failed(failure.message),
        }
    }
}

impl From<RuntimeError> for CopyError {
    fn from(error: RuntimeError) -> Self {
        match error {
            RuntimeError::DiskFull(_) => Self::NoRoom(error.to_string()),
            _ => Self::Engine(error),
        }
    }
}
