//! Incremental copies of volumes. A worker in a container reads and writes the volumes, and keeps
//! their snapshots in repositories whose files the daemon stores for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::volume_worker::{JobFailure, JobOutcome, JobRequest};
use super::{BackupStoreError, RuntimeError};
use crate::manifest::host_access::Granted;
use crate::manifest::spec::VolumeSpec;

pub use super::file_calls::FileCall;
pub use crate::cluster::engine::VolumeCheck;

pub use crate::volumes::store::FileListing;

pub use crate::manifest::volume_policy::COMMAND_TIMEOUT;

/// Maximum size of a repository file or a listing, in bytes.
pub const MAX_FILE_BYTES: usize = 128 << 20;
/// The path of the daemon's socket in a worker's container.
pub const WORKER_SOCKET: &str = "/daemon.sock";

/// Returns the directory in a worker's container below which a volume is mounted as `volume`.
pub fn worker_directory(volume: &str) -> String {
    format!("/volumes/{volume}")
}

/// The files of repositories: in a directory, in a bucket or on another node.
#[async_trait]
pub trait RepositoryFiles: Send + Sync + 'static {
    /// Carries out a call. `data` is the contents of a write. Returns the bytes of a read, or a
    /// [`FileListing`] as JSON.
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError>;

    /// The same for a caller that keeps `data`. An implementation can save the copy of it.
    async fn call_shared(
        &self,
        call: &FileCall,
        data: Arc<Vec<u8>>,
    ) -> Result<Vec<u8>, BackupStoreError> {
        self.call(call, Arc::unwrap_or_clone(data)).await
    }
}

/// A running worker. Dropping it ends the worker.
#[async_trait]
pub trait VolumeWorker: Send {
    /// Runs a job, serving the worker's file calls from `files`.
    async fn perform(
        &mut self,
        request: &JobRequest,
        files: &dyn RepositoryFiles,
    ) -> Result<JobOutcome, JobFailure>;

    /// Gives the worker a high CPU weight while a service waits for it, or its low one again.
    async fn set_urgent(&mut self, _is_urgent: bool) {}

    /// Ends the worker, and waits until its volumes are no longer mounted.
    async fn close(self: Box<Self>);
}

/// The volumes that a worker gets.
#[derive(Clone, Debug, Default)]
pub struct WorkerMounts {
    /// The volumes with their ownership labels, by the name under which the worker finds them.
    pub volumes: BTreeMap<String, VolumeSpec>,
    pub granted: Granted,
    /// If true, the volumes are created if necessary. Otherwise they must exist, and are read-only.
    pub is_writable: bool,
}

/// The helper containers that work on this node's volumes.
#[async_trait]
pub trait VolumeHelpers: Send + Sync + 'static {
    /// Starts a worker.
    async fn worker(&self, mounts: &WorkerMounts) -> Result<Box<dyn VolumeWorker>, RuntimeError>;

    /// Returns the spec of a volume for a test restore, which is cleaned up after a crash.
    fn scratch(&self, volume: &VolumeSpec) -> VolumeSpec;

    /// Runs a check. Returns its exit code and the end of its output.
    async fn check(&self, volume: &str, check: &VolumeCheck)
    -> Result<(i64, String), RuntimeError>;

    /// Runs a command that fills or changes `volume` from the volume `source`, which it finds at
    /// `source_path`. Returns its exit code and the end of its output.
    async fn derive_volume(
        &self,
        volume: &str,
        command: &VolumeCheck,
        source: &str,
        source_path: &str,
    ) -> Result<(i64, String), RuntimeError>;

    /// Returns true if a container other than a helper runs on a volume.
    async fn is_in_use(&self, volume: &str) -> Result<bool, RuntimeError>;

    /// Removes a volume together with its helpers. Fails if another container still mounts it.
    async fn discard(&self, volume: &str) -> Result<(), RuntimeError>;

    /// Returns the time since the host started.
    fn uptime(&self) -> Result<Duration, RuntimeError>;
}
