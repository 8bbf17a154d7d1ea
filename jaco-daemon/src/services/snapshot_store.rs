//! Opens the repositories of a deployment, in the store or on a node, and reads their snapshots.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::backoff::Backoff;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::cluster::volume_copies::{STORE_PASSWORD, VolumeSnapshot};
use jaco_core::id::DeploymentName;
use jaco_core::ports::volume_copies::{
    FileCall, RepositoryFiles, VolumeHelpers, VolumeWorker, WorkerMounts,
};
use jaco_core::ports::volume_worker::{JobOutcome, JobRequest, WorkerJob};
use jaco_core::ports::{BackupStoreError, Sealer};
use jaco_core::secret::Secret;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::snapshots::{SavedDeployment, SnapshotChoice};
use jaco_core::volumes::store::{SnapshotHistory, StoreContents};
use jaco_core::volumes::wal_archive::{ARCHIVE_INTERVAL, recovery};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::copy_error::CopyError;
use super::copy_watch::CopyWait;
use super::state_store::{STATES_FOLDER, StateStore};
use super::store_files::StoreFiles;
use super::wal_store::WalStore;
use crate::member::LocalMember;
use crate::ports::{BackupError, BackupMedia, Cryptography};

/// The delays before a failed file call is repeated.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(20));
/// The time for which a file call is repeated after any failure.
const RETRY_TIME: Duration = Duration::from_secs(3);
/// The same for work in the background, if the store is throttling or unreachable.
const PATIENT_RETRY_TIME: Duration = Duration::from_secs(600);
/// Maximum number of repositories that a password is tried on.
const MAX_PROBED_REPOSITORIES: usize = 20;

/// The repositories of one deployment in one place.
#[derive(Clone)]
pub(crate) struct DeploymentRepositories {
    files: Arc<dyn RepositoryFiles>,
    deployment: DeploymentName,
    password: String,
    is_shared: bool,
    /// True for a directory of the store, which can be unmounted during a backup.
    is_mount: bool,
    is_read_only: bool,
    /// Maximum upload rate in bytes per second.
    pub(crate) rate_limit: Option<u64>,
    /// The time at which the uploads so far have used up the rate limit.
    limited_until: Arc<Mutex<Instant>>,
    /// If true, file calls wait for minutes for a store that has a transient failure.
    pub(crate) is_patient: bool,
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
            password: member.cluster().to_string(),
            is_shared: false,
            is_mount: false,
            is_read_only: false,
            rate_limit: None,
            limited_until: Arc::new(Mutex::new(Instant::now())),
            is_patient: false,
        }
    }

    /// Runs a job on the repository of a volume.
    pub(crate) async fn perform(
        &self,
        worker: &mut dyn VolumeWorker,
        volume: &str,
        job: WorkerJob,
    ) -> Result<JobOutcome, CopyError> {
        Ok(worker.perform(&self.request(volume, job), self).await?)
    }

    pub(super) fn request(&self, volume: &str, job: WorkerJob) -> JobRequest {
        JobRequest {
            is_shared: self.is_shared,
            ..JobRequest::new(self.deployment.as_str(), volume, &self.password, job)
        }
    }
}

impl DeploymentRepositories {
    /// Runs a call once. A file is written only into a repository that exists.
    async fn attempt(
        &self,
        call: &FileCall,
        data: Arc<Vec<u8>>,
    ) -> Result<Vec<u8>, BackupStoreError> {
        if let (true, FileCall::Write(path)) = (self.is_mount, call)
            && let Some((deployment, volume)) = call.repository()
        {
            let config = format!("{deployment}/{volume}/config");
            if *path != config {
                let read = self
                    .files
                    .call(&FileCall::Read(config, None), Vec::new())
                    .await;
                read.map_err(|error| {
                    io::Error::other(format!("is the store still mounted? {error}"))
                })?;
            }
        }

        self.files.call_shared(call, data).await
    }

    /// Waits until the rate limit allows an upload. Several can wait at once.
    async fn await_turn(&self, bytes: usize) {
        let Some(rate) = self.rate_limit.filter(|_| bytes > 0) else {
            return;
        };

        let turn = {
            let mut limited_until = self.limited_until.lock();
            let turn = Instant::now().max(*limited_until);
            *limited_until = turn + Duration::from_secs_f64(bytes as f64 / rate as f64);
            turn
        };
        tokio::time::sleep_until(turn).await;
    }

    /// Returns the time for which a call with this failure is repeated.
    fn retry_time(&self, error: &BackupStoreError) -> Duration {
        match error {
            _ if error.is_transient() && self.is_patient => PATIENT_RETRY_TIME,
            _ if error.is_transient() => RETRY_TIME,
            BackupStoreError::Io(error) if error.kind() == io::ErrorKind::NotFound => {
                Duration::ZERO
            }
            BackupStoreError::NotFound | BackupStoreError::Http { .. } => Duration::ZERO,
            _ => RETRY_TIME,
        }
    }
}

/// Adds retries and the rate limit.
#[async_trait]
impl RepositoryFiles for DeploymentRepositories {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        if self.is_read_only && call.is_change() {
            return Err(io::Error::other("the store is read-only for this cluster").into());
        }

        self.await_turn(data.len()).await;
        let began = Instant::now();
        let data = Arc::new(data);

        let wait = CopyWait::for_call();
        let mut failures = 0;
        loop {
            match self.attempt(call, Arc::clone(&data)).await {
                Err(error) if began.elapsed() < self.retry_time(&error) => wait.set_error(&error),
                answer => return answer,
            }
            failures += 1;
            tokio::time::sleep(RETRY_BACKOFF.delay(failures)).await;
        }
    }
}

/// The service that opens the volume backup store.
#[derive(Clone)]
pub(crate) struct StoreService {
    pub(crate) member: LocalMember,
    pub(crate) sealer: Arc<dyn Sealer>,
    pub(crate) crypto: Arc<dyn Cryptography>,
    pub(crate) media: Arc<dyn BackupMedia>,
    pub(crate) helpers: Arc<dyn VolumeHelpers>,
    pub(crate) readers: Arc<Semaphore>,
}

impl StoreService {
    /// Maximum number of workers that API calls start.
    pub(crate) const MAX_READERS: usize = 2;

    /// Returns the destination and the password of the cluster's store.
    pub(crate) fn current(&self) -> Result<(Destination, Secret), CopyError> {
        let state = self.member.state();
        let store = state.volume_copies.require_store()?;
        let password = self
            .sealer
            .open_text(STORE_PASSWORD, &store.password_sealed);

        Ok((
            store.destination.clone(),
            password.map_err(BackupError::from)?,
        ))
    }

    pub(crate) fn open(&self, name: &DeploymentName) -> Result<DeploymentRepositories, CopyError> {
        let (destination, password) = self.current()?;

        Ok(DeploymentRepositories {
            is_read_only: self.member.state().has_read_only_store(),
            ..self.open_at(&destination, &password, name)?
        })
    }

    /// Opens the saved states in the cluster's store.
    pub(crate) fn states(&self) -> Result<StateStore, CopyError> {
        let (destination, password) = self.current()?;

        self.states_at(&destination, &password)
    }

    /// Opens the write-ahead log of a volume in the cluster's store.
    pub(crate) fn wal(&self, volume: &OwnedVolume) -> Result<WalStore, CopyError> {
        Ok(WalStore::new(self.states()?, volume))
    }

    pub(crate) fn states_at(
        &self,
        destination: &Destination,
        password: &str,
    ) -> Result<StateStore, CopyError> {
        let files = DeploymentRepositories {
            // This folder has no `config` of a repository, so `StateStore` checks the mount.
            is_mount: false,
            ..self.open_at(destination, password, &STATES_FOLDER.into())?
        };

        Ok(StateStore::new(
            Arc::new(files),
            password,
            &*self.crypto,
            self.member.clone(),
        ))
    }

    pub(crate) fn open_at(
        &self,
        destination: &Destination,
        password: &str,
        name: &DeploymentName,
    ) -> Result<DeploymentRepositories, CopyError> {
        Ok(DeploymentRepositories {
            files: self.media.repositories(destination)?,
            deployment: name.clone(),
            password: password.to_owned(),
            is_shared: true,
            is_mount: matches!(destination, Destination::Directory(_)),
            is_read_only: false,
            rate_limit: None,
            limited_until: Arc::new(Mutex::new(Instant::now())),
            is_patient: false,
        })
    }

    /// Checks that files can be created, read, listed and removed at a destination.
    pub(crate) async fn check(&self, destination: &Destination) -> Result<(), CopyError> {
        let files = self.media.repositories(destination)?;
        let path = || format!("jaco-test-of-{}", self.member.name);
        let text = b"a test of `jaco backup store`".to_vec();
        files.call(&FileCall::Write(path()), text).await?;

        // Remove the file even if it cannot be read or listed.
        let read = files.call(&FileCall::Read(path(), None), Vec::new()).await;
        let listed = files.call(&FileCall::List(path()), Vec::new()).await;
        files.call(&FileCall::Remove(path()), Vec::new()).await?;
        read.and(listed)?;
        Ok(())
    }

    /// Tries a password on the repositories at a destination. Those of `preferred` come first, in
    /// case other clusters share the destination.
    pub(crate) async fn probe(
        &self,
        destination: &Destination,
        password: &str,
        preferred: &[OwnedVolume],
    ) -> Result<StoreContents, CopyError> {
        let files = self.media.repositories(destination)?;
        let found = StoreFiles(&*files)
            .repositories(preferred, MAX_PROBED_REPOSITORIES)
            .await?;
        if found.is_empty() {
            return Ok(StoreContents::Empty);
        }

        let _permit = self.readers.acquire().await;
        let mut worker = self.helpers.worker(&WorkerMounts::default()).await?;
        for (deployment, volume) in found {
            let store = self.open_at(destination, password, &deployment)?;
            match store
                .perform(&mut *worker, &volume, WorkerJob::RequireRepository)
                .await
            {
                Ok(_) => return Ok(StoreContents::Readable),
                Err(CopyError::WrongPassword(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(StoreContents::Locked)
    }

    /// Lists the snapshots of all volumes of a deployment.
    pub(crate) async fn snapshots(
        &self,
        name: &DeploymentName,
    ) -> Result<SnapshotHistory, CopyError> {
        let store = self.open(name)?;
        let mut history = self.snapshots_in(&store).await?;
        if history.volumes.is_empty() {
            StoreFiles(&store).require_mounted(&self.member).await?;
        }

        history.mark_foreign(&self.member.state());
        Ok(history)
    }

    /// Lists the same, with the data that write-ahead logs recover for a choice.
    pub(crate) async fn restorable(
        &self,
        name: &DeploymentName,
        choice: &SnapshotChoice,
    ) -> Result<SnapshotHistory, CopyError> {
        let mut history = self.snapshots(name).await?;
        let goals = recovery::goals(&self.member.state(), name, &history, choice);

        for (volume, goal) in goals {
            // The commits of the last seconds are still on their way.
            let now = self.member.clock.now();
            if goal.until <= now + ARCHIVE_INTERVAL {
                tokio::time::sleep((goal.until + 2 * ARCHIVE_INTERVAL).since(now)).await;
            }

            let wal = self.wal(&(name.clone(), volume.clone()))?;
            let recovered = wal.recover(&goal).await?;
            history
                .recovered
                .extend(recovered.map(|data| (volume, data)));
        }
        Ok(history)
    }

    pub(crate) async fn snapshots_in(
        &self,
        store: &DeploymentRepositories,
    ) -> Result<SnapshotHistory, CopyError> {
        let name = &store.deployment;
        let files = StoreFiles(store);
        let volumes = files.folders(name.as_str()).await?;
        if volumes.is_empty() {
            return Ok(SnapshotHistory::default());
        }

        let _permit = self.readers.acquire().await;
        let mut worker = self.helpers.worker(&WorkerMounts::default()).await?;
        let mut history = SnapshotHistory::default();
        for volume in volumes {
            let listed = store
                .perform(&mut *worker, &volume, WorkerJob::List)
                .await?;
            let tests = files.tests(&(name.clone(), volume.clone())).await?;
            history.add(volume, listed.snapshots, &tests);
        }
        Ok(history)
    }

    /// Returns the deployment that a snapshot describes.
    pub(crate) async fn deployment(
        &self,
        name: &DeploymentName,
        volume: &str,
        snapshot: &VolumeSnapshot,
    ) -> Result<SavedDeployment, CopyError> {
        if let Some(replay) = &snapshot.replay {
            let wal = self.wal(&(name.clone(), volume.to_owned()))?;
            let note = wal.note(replay).await?;
            return Ok(jaco_upgrade::read_saved_deployment(&note.deployment)?);
        }

        let store = self.open(name)?;
        let step = WorkerJob::Deployment(snapshot.id.clone());

        let _permit = self.readers.acquire().await;
        let mut worker = self.helpers.worker(&WorkerMounts::default()).await?;
        let reply = store.perform(&mut *worker, volume, step).await?;
        Ok(jaco_upgrade::read_saved_deployment(&reply.deployment)?)
    }
}
