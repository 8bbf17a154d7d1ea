//! Incremental copies of volumes. A worker in a container reads and writes the volumes, and keeps
//! their snapshots in repositories whose files the daemon stores for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::volume_worker::{JobFailure, JobOutcome, JobRequest};
use super::{BackupStoreError, RuntimeError};
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::manifest::host_access::Granted;
use crate::manifest::spec::VolumeSpec;
use crate::time::Timestamp;

pub use crate::engine::VolumeCheck;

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

/// An operation on the files of a store. Paths start with `<deployment>/<volume>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileCall {
    /// Lists the files below a folder, at any depth. A missing folder is empty.
    List(String),
    /// Lists the folders in a folder, or at the top of the store if the path is empty.
    Folders(String),
    /// Reads a file, or the given offset and length of it.
    Read(String, Option<(u64, u32)>),
    /// Writes a file durably, and either completely or not at all.
    Write(String),
    /// Removes a file if it exists.
    Remove(String),
}

impl FileCall {
    /// Returns the path, unless it could lead out of the store.
    pub fn path(&self) -> Option<&str> {
        let (Self::List(path)
        | Self::Folders(path)
        | Self::Read(path, _)
        | Self::Write(path)
        | Self::Remove(path)) = self;
        let is_plain = |name: &str| {
            name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && (name.chars()).all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
        };
        let is_top = matches!(self, Self::Folders(_)) && path.is_empty();
        (is_top || path.split('/').all(is_plain)).then_some(path)
    }

    /// Returns the deployment and the volume of the repository that the path is in.
    pub fn repository(&self) -> Option<(&str, &str)> {
        let mut names = self.path()?.split('/');
        names.next().zip(names.next())
    }

    /// Returns true if the call changes a file.
    pub fn is_change(&self) -> bool {
        matches!(self, Self::Write(_) | Self::Remove(_))
    }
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

/// One step of a worker, on the repository and the mount of one volume.
#[derive(Clone, Serialize, Deserialize)]
pub struct WorkerRequest {
    pub deployment: String,
    pub volume: String,
    /// The password from which the repository's key is derived.
    pub password: String,
    /// True for the store. Other programs can open its repositories, and several nodes may write.
    pub is_shared: bool,
    pub step: WorkerStep,
}

/// The steps of a worker.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkerStep {
    /// Uploads what has changed, and prepares a snapshot that is not visible yet.
    Capture {
        /// If true, fails unless the files stay unchanged throughout.
        is_still: bool,
        at: Timestamp,
        origin: String,
        is_replaced: bool,
        /// The contents of `deployment.json`.
        deployment: Option<String>,
    },
    /// Makes the last prepared snapshot visible, and returns it.
    Commit,
    /// Returns all snapshots.
    List,
    /// Removes snapshots, and the data that only they used.
    Forget(Vec<String>),
    /// Makes the volume equal to a snapshot.
    Restore {
        id: String,
        /// Ignored, since equal sizes and times do not prove equal contents.
        trusts_times: bool,
    },
    /// Reads the volume back, and fails unless it is equal to a snapshot.
    Compare(String),
    /// Returns `deployment.json` of a snapshot.
    Deployment(String),
}

/// The result of a worker's step.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct WorkerReply {
    pub snapshots: Vec<VolumeSnapshot>,
    pub deployment: String,
}

/// A message from a worker to its daemon. On the socket, each message is its JSON followed by any
/// data, both preceded by their length as 32 bits, big-endian.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkerMessage {
    /// The daemon answers with the result as data, or closes the socket.
    File(FileCall),
    Done(Result<WorkerReply, String>),
}

/// A running worker. Dropping it ends the worker.
#[async_trait]
pub trait VolumeWorker: Send {
    /// Runs a step, serving the worker's file calls from `files`.
    async fn run(
        &mut self,
        request: &WorkerRequest,
        files: &dyn RepositoryFiles,
    ) -> Result<WorkerReply, String>;

    /// Runs a job, serving the worker's file calls from `files`. By default, only steps succeed.
    async fn perform(
        &mut self,
        request: &JobRequest,
        files: &dyn RepositoryFiles,
    ) -> Result<JobOutcome, JobFailure> {
        let unsupported = || JobFailure::other("this worker runs only steps");
        let step = request.to_step().ok_or_else(unsupported)?;
        let reply = self.run(&step, files).await.map_err(JobFailure::other)?;

        Ok(JobOutcome {
            reply,
            ..JobOutcome::default()
        })
    }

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

    /// Returns true if a container other than a helper runs on a volume.
    async fn is_in_use(&self, volume: &str) -> Result<bool, RuntimeError>;

    /// Removes a volume together with its helpers. Fails if another container still mounts it.
    async fn discard(&self, volume: &str) -> Result<(), RuntimeError>;

    /// Returns the time since the host started.
    fn uptime(&self) -> Result<Duration, RuntimeError>;

    /// Sets the uptime at which the containers on each volume are killed. The daemon uses
    /// [`super::volume_guard::VolumeGuard`] instead, which knows whose volume it is.
    async fn fence(&self, _deadlines: &BTreeMap<String, Duration>) -> Result<(), RuntimeError> {
        let reason = "a lease must name its deployment";
        Err(RuntimeError::Refused(reason.to_owned()))
    }
}

/// The repositories of a node that accepts none.
struct NoRepositories;

#[async_trait]
impl RepositoryFiles for NoRepositories {
    async fn call(&self, _: &FileCall, _: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        Err(BackupStoreError::NotFound)
    }
}

pub(super) fn no_repositories() -> Arc<dyn RepositoryFiles> {
    Arc::new(NoRepositories)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_stay_inside_the_store() {
        let call = |path: &str| FileCall::Write(path.to_owned());
        assert_eq!(
            call("shop/db/data/ab/ab12").repository(),
            Some(("shop", "db"))
        );
        for path in [
            "",
            "/etc",
            "shop/../raft",
            "shop//db",
            "shop/.db",
            "shop/db/a b",
        ] {
            assert_eq!(call(path).path(), None, "{path}");
        }
    }
}
