//! Captures volumes at one instant while their containers run, with a short pause if they write.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::id::ReplicaId;
use jaco_core::ports::volume_copies::VolumeWorker;
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_core::time::Timestamp;
use jaco_core::volumes::snapshots::origin;

use super::copy_error::CopyError;
use super::copy_watch::CopyWait;
use super::pauses::Pauses;
use super::snapshot_store::DeploymentRepositories;
use crate::member::LocalMember;

/// The part of a pause's limit that is reserved for resuming the containers.
const RESUME_TIME: Duration = Duration::from_millis(100);

/// A worker, and the volumes that it captures together.
pub(crate) struct PausedCapture<'a> {
    pub(crate) member: &'a LocalMember,
    pub(crate) pauses: &'a Arc<Pauses>,
    pub(crate) worker: &'a mut dyn VolumeWorker,
    pub(crate) repositories: DeploymentRepositories,
    pub(crate) volumes: Vec<&'a str>,
}

impl PausedCapture<'_> {
    /// Drafts the snapshots, and then pauses `writers` for at most `limit` to save what has changed
    /// since. Returns a time before which the snapshots miss no write. The caller seals them.
    pub(crate) async fn run(
        mut self,
        limit: Duration,
        writers: impl Fn(&ClusterState) -> Vec<ReplicaId>,
    ) -> Result<Timestamp, CopyError> {
        let draft = WorkerJob::Draft {
            origin: origin(&self.member.state()),
            precedes_pause: true,
        };
        self.pass(&draft).await?;

        // All drafts end before the first check begins. If no volume has changed, the drafts show
        // all volumes at that instant.
        let checked_at = self.member.clock.now();
        if self.pass(&WorkerJob::Recheck).await?.is_none() {
            return Ok(checked_at);
        }

        // The service is waiting, so the worker is not slowed down.
        self.repositories.rate_limit = None;
        self.worker.set_urgent(true).await;

        let paused_at = self.member.clock.now();
        let paused = self.pauses.begin(writers(&self.member.state())).await;
        let _wait = CopyWait::for_pause(self.member.clock.now() + limit);
        let frozen = tokio::time::timeout(limit.saturating_sub(RESUME_TIME), self.freeze()).await;
        drop(paused);

        self.worker.set_urgent(false).await;
        frozen.map_err(|_| CopyError::LongPause(limit))??;
        Ok(paused_at)
    }

    /// Saves the changes of all volumes, and fails unless they are from one instant. The pause does
    /// not prove that: it can fail, and the guard ends it if the daemon stalls.
    async fn freeze(&mut self) -> Result<(), CopyError> {
        self.pass(&WorkerJob::Freeze).await?;

        // Each volume was unchanged at the end of its own job.
        self.volumes.pop();
        match self.pass(&WorkerJob::Recheck).await? {
            Some(volume) => Err(CopyError::Failed(format!(
                "{volume} changed while its containers were paused"
            ))),
            None => Ok(()),
        }
    }

    /// Runs a job for each volume. Returns one that it found changed.
    async fn pass(&mut self, job: &WorkerJob) -> Result<Option<String>, CopyError> {
        let mut changed = None;
        for volume in &self.volumes {
            let performed = self.repositories.perform(self.worker, volume, job.clone());
            if performed.await?.is_changed {
                changed = Some((*volume).to_owned());
            }
        }
        Ok(changed)
    }
}
