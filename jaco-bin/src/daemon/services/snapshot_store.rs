//! Opens the repositories of a deployment, in the store or on a node, and reads their snapshots.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::cluster::volume_copies::STORE_PASSWORD;
use jaco_core::id::DeploymentName;
use jaco_core::ports::volume_copies::{
    FileCall, FileListing, RepositoryFiles, VolumeHelpers, VolumeWorker, WorkerMounts, WorkerReply,
    WorkerStep,
};
use jaco_core::ports::volume_worker::{
    JobFailure, JobFailureKind, JobOutcome, JobRequest, WorkerJob,
};
use jaco_core::ports::{BackupStoreError, RuntimeError, Sealer};
use jaco_core::view::volume_copies::SnapshotList;
use jaco_core::volumes::snapshots::SavedDeployment;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::backups::{BackupError, BackupMedia};
use crate::daemon::member::LocalMember;

/// The delays before a failed file call is repeated.
const RETRY_AFTER: [Duration; 3] = [
    Duration::from_millis(200),
    Duration::from_secs(1),
    Duration::from_secs(3),
];

/// Limits the workers that API calls start.
static READERS: Semaphore = Semaphore::const_new(2);

/// The reason why work on copies of volumes failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    /// The text of a worker, a command or another node.
    #[error("{0}")]
    Failed(String),
    /// A snapshot cannot be unpacked next to the volume's data, which is unchanged.
    #[error("{0}")]
    NoRoom(String),
    /// Data of a snapshot is missing from its repository, or damaged.
    #[error("{0}")]
    Damaged(String),
    #[error("{0}")]
    WrongPassword(String),
    #[error("{0}")]
    NoRepository(String),
    /// A switch names a snapshot that is not prepared.
    #[error("{0}")]
    NotPrepared(String),
    #[error("{}", .0.message)]
    Refused(#[from] jaco_core::error::Error),
    #[error(transparent)]
    Engine(#[from] RuntimeError),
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
            JobFailureKind::NoRepository => Self::NoRepository(failure.message),
            JobFailureKind::NotPrepared => Self::NotPrepared(failure.message),
            _ => Self::Failed(failure.message),
        }
    }
}

/// The repositories of one deployment in one place.
#[derive(Clone)]
pub(crate) struct DeploymentRepositories {
    files: Arc<dyn RepositoryFiles>,
    deployment: DeploymentName,
    password: String,
    is_shared: bool,
    /// Maximum upload rate in bytes per second.
    pub(crate) rate_limit: Option<u64>,
}

impl DeploymentRepositories {
    /// Returns the repositories on a node. Their key is not secret: they are as private as the
    /// volumes on that node.
    pub(crate) fn on_node(
        member: &LocalMember,
        files: Arc<dyn RepositoryFiles>,
        deployment: &DeploymentName,
    ) -> Self {
        Self {
            files,
            deployment: deployment.clone(),
            password: member.cluster.to_string(),
            is_shared: false,
            rate_limit: None,
        }
    }

    /// Runs a step on the repository of a volume.
    pub(crate) async fn run(
        &self,
        worker: &mut dyn VolumeWorker,
        volume: &str,
        step: WorkerStep,
    ) -> Result<WorkerReply, CopyError> {
        let outcome = self.perform(worker, volume, WorkerJob::Step(step)).await?;
        Ok(outcome.reply)
    }

    /// Runs a job on the repository of a volume.
    pub(crate) async fn perform(
        &self,
        worker: &mut dyn VolumeWorker,
        volume: &str,
        job: WorkerJob,
    ) -> Result<JobOutcome, CopyError> {
        let mut request = JobRequest::new(self.deployment.as_str(), volume, &self.password, job);
        request.is_shared = self.is_shared;

        Ok(worker.perform(&request, self).await?)
    }
}

/// Adds retries and the rate limit.
#[async_trait]
impl RepositoryFiles for DeploymentRepositories {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        let seconds = self.rate_limit.map(|rate| data.len() as f64 / rate as f64);
        let end = Instant::now() + Duration::from_secs_f64(seconds.unwrap_or_default());
        let mut delays = RETRY_AFTER.into_iter();
        let answer = loop {
            match (self.files.call(call, data.clone()).await, delays.next()) {
                (Err(_), Some(delay)) => tokio::time::sleep(delay).await,
                (answer, _) => break answer?,
            }
        };
        if seconds.is_some() {
            tokio::time::sleep_until(end).await;
        }
        Ok(answer)
    }
}

/// Access to the store for backups of volumes.
#[derive(Clone)]
pub(crate) struct StoreService {
    pub(crate) member: LocalMember,
    pub(crate) sealer: Arc<dyn Sealer>,
    pub(crate) media: Arc<dyn BackupMedia>,
    pub(crate) helpers: Arc<dyn VolumeHelpers>,
}

impl StoreService {
    pub(crate) fn open(&self, name: &DeploymentName) -> Result<DeploymentRepositories, CopyError> {
        let state = self.member.state();
        let store = state.volume_copies.require_store()?;
        let password = self
            .sealer
            .open_text(STORE_PASSWORD, &store.password_sealed);
        Ok(DeploymentRepositories {
            files: self.media.repositories(&store.destination)?,
            deployment: name.clone(),
            password: password.map_err(BackupError::from)?.to_string(),
            is_shared: true,
            rate_limit: None,
        })
    }

    /// Checks that files can be created, read, listed and removed at a destination.
    pub(crate) async fn check(&self, destination: &Destination) -> Result<(), CopyError> {
        let files = self.media.repositories(destination)?;
        let path = || format!("jaco-test-of-{}", self.member.name);
        let text = b"a test of `jaco volume store`".to_vec();
        files.call(&FileCall::Write(path()), text).await?;
        let read = files.call(&FileCall::Read(path(), None), Vec::new()).await;
        let listed = files.call(&FileCall::List(path()), Vec::new()).await;
        files.call(&FileCall::Remove(path()), Vec::new()).await?;
        read.and(listed)?;
        Ok(())
    }

    /// Lists the snapshots of all volumes of a deployment.
    pub(crate) async fn snapshots(&self, name: &DeploymentName) -> Result<SnapshotList, CopyError> {
        let store = self.open(name)?;
        let folders = FileCall::Folders(name.to_string());
        let folders: FileListing =
            serde_json::from_slice(&store.files.call(&folders, Vec::new()).await?)?;
        let _permit = READERS.acquire().await;
        let mut worker = self.helpers.worker(&WorkerMounts::default()).await?;
        let mut list = SnapshotList::default();
        for (volume, _) in folders {
            let listed = store.run(&mut *worker, &volume, WorkerStep::List).await?;
            list.volumes.insert(volume, listed.snapshots);
        }
        Ok(list)
    }

    /// Returns the deployment that a snapshot describes.
    pub(crate) async fn deployment(
        &self,
        name: &DeploymentName,
        volume: &str,
        snapshot: &str,
    ) -> Result<SavedDeployment, CopyError> {
        let (store, step) = (
            self.open(name)?,
            WorkerStep::Deployment(snapshot.to_owned()),
        );
        let _permit = READERS.acquire().await;
        let mut worker = self.helpers.worker(&WorkerMounts::default()).await?;
        let reply = store.run(&mut *worker, volume, step).await?;
        Ok(serde_json::from_str(&reply.deployment)?)
    }
}
