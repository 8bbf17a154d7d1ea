//! Runs one job of a worker on one volume, without a repository.

use async_trait::async_trait;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::{
    FileCall, RepositoryFiles, VolumeHelpers, VolumeWorker, WorkerMounts,
};
use jaco_core::ports::volume_worker::{JobOutcome, JobRequest, WorkerJob};
use jaco_core::ports::{BackupStoreError, RuntimeError};
use tokio::sync::Mutex;

/// The name under which the worker finds the volume.
const NAME: &str = "target";

/// Runs `job`, whose file calls return the chunks of `input`.
pub(super) async fn run(
    helpers: &dyn VolumeHelpers,
    volume: &VolumeSpec,
    job: WorkerJob,
    input: Option<Box<dyn Archive>>,
) -> Result<(), RuntimeError> {
    let mounts = WorkerMounts {
        volumes: [(NAME.to_owned(), volume.clone())].into(),
        is_writable: true,
        ..WorkerMounts::default()
    };

    let mut worker = helpers.worker(&mounts).await?;
    let outcome = with_input(&mut *worker, NAME, job, input).await;
    worker.close().await;

    outcome.map(drop)
}

/// Runs a job that needs no repository, on a volume that `worker` has mounted.
pub(crate) async fn on_mounted(
    worker: &mut dyn VolumeWorker,
    volume: &str,
    job: WorkerJob,
) -> Result<JobOutcome, RuntimeError> {
    with_input(worker, volume, job, None).await
}

/// Runs such a job, whose file calls return the chunks of `input`.
pub(crate) async fn with_input(
    worker: &mut dyn VolumeWorker,
    volume: &str,
    job: WorkerJob,
    input: Option<Box<dyn Archive>>,
) -> Result<JobOutcome, RuntimeError> {
    let input = JobInput(input.map(Mutex::new));

    worker
        .perform(&JobRequest::new(NAME, volume, "", job), &input)
        .await
        .map_err(|failure| RuntimeError::Refused(failure.message))
}

struct JobInput(Option<Mutex<Box<dyn Archive>>>);

#[async_trait]
impl RepositoryFiles for JobInput {
    async fn call(&self, _: &FileCall, _: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        let mut input = self
            .0
            .as_ref()
            .ok_or(BackupStoreError::NotFound)?
            .lock()
            .await;
        let chunk = input.next().await.ok_or(BackupStoreError::NotFound)?;

        chunk.map_err(BackupStoreError::Connection)
    }
}

/// An archive whose first bytes have been read.
pub(super) struct PeekedArchive {
    pub(super) start: Vec<u8>,
    rest: Box<dyn Archive>,
}

impl PeekedArchive {
    /// Reads at least `length` bytes, unless the archive is shorter.
    pub(super) async fn new(mut rest: Box<dyn Archive>, length: usize) -> Result<Self, String> {
        let mut start = Vec::new();
        while start.len() < length
            && let Some(chunk) = rest.next().await
        {
            start.extend(chunk?);
        }
        Ok(Self { start, rest })
    }
}

#[async_trait]
impl Archive for PeekedArchive {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        if self.start.is_empty() {
            return self.rest.next().await;
        }
        Some(Ok(std::mem::take(&mut self.start)))
    }
}
