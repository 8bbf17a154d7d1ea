//! Takes snapshots of a task's volumes at one moment, and removes expired ones.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::ports::volume_copies::{VolumeWorker, WorkerStep};
use jaco_core::ports::volume_worker::{JobOutcome, WorkerJob};
use jaco_core::time::{Timestamp, format_duration};
use jaco_core::volumes::snapshots::{Retention, origin};
use jaco_core::volumes::tasks::{CopyTask, CopyWork};

use super::copier::Copier;
use crate::services::copy_error::CopyError;
use crate::services::snapshot_store::DeploymentRepositories;

/// Snapshots by volume.
pub(super) type TakenSnapshots = BTreeMap<String, VolumeSnapshot>;

/// The state of the containers while their volumes are copied.
#[derive(Clone, Copy)]
pub(super) enum Writers {
    /// They run. With a limit, they are paused while the changes since the first pass are saved on
    /// the local disk.
    Running {
        pause: Option<Duration>,
    },
    Stopped,
}

/// A worker on the volumes of a task, with the repositories that it writes to.
pub(super) struct CopySession<'a> {
    pub(super) copier: &'a Copier,
    pub(super) task: &'a CopyTask,
    pub(super) worker: Box<dyn VolumeWorker>,
    pub(super) repositories: DeploymentRepositories,
    /// The description of the deployment that each snapshot includes.
    pub(super) deployment: Option<String>,
    /// True if a restore is about to replace the data.
    pub(super) is_replaced: bool,
    /// The warnings of all jobs so far, by volume: sentences about what was not copied exactly.
    pub(super) warnings: BTreeMap<String, Vec<String>>,
}

impl CopySession<'_> {
    /// Runs a step for one volume, and returns the snapshots in its reply.
    pub(super) async fn run(
        &mut self,
        volume: &str,
        step: WorkerStep,
    ) -> Result<Vec<VolumeSnapshot>, CopyError> {
        let outcome = self.perform(volume, WorkerJob::Step(step)).await?;
        Ok(outcome.reply.snapshots)
    }

    /// Runs a job for one volume, and logs and collects its warnings.
    pub(super) async fn perform(
        &mut self,
        volume: &str,
        job: WorkerJob,
    ) -> Result<JobOutcome, CopyError> {
        let performed = self.repositories.perform(&mut *self.worker, volume, job);
        let outcome = performed.await?;

        for warning in &outcome.warnings {
            tracing::warn!(subsystem = "runtime", volume, warning, "copy is not exact");
            let collected = self.warnings.entry(volume.to_owned()).or_default();
            collected.push(warning.clone());
        }
        Ok(outcome)
    }

    /// Takes a snapshot of each volume. Fails if one is outdated, unless a restore is replacing it.
    pub(super) async fn capture(&mut self, writers: Writers) -> Result<TakenSnapshots, CopyError> {
        if !self.is_replaced {
            let presence = &self.copier.volumes.presence;
            for volume in self.task.names() {
                let id = (self.task.deployment.clone(), volume.to_owned());
                presence.compare_mark(&mut *self.worker, &id).await?;
            }
        }

        let now = self.copier.member.clock.now();
        let is_transfer = matches!(self.task.work, CopyWork::Stage { .. });

        let last_job = match writers {
            Writers::Running { pause: Some(limit) } => {
                self.pass(self.draft(true)).await?;
                let at = self.freeze_if_changed(limit).await?;
                self.seal(at)
            }
            // A snapshot of the stopped containers follows, so this one need not be consistent.
            Writers::Running { pause: None } if is_transfer => {
                self.pass(self.draft(false)).await?;
                self.seal(now)
            }
            Writers::Running { pause: None } => self.single_pass(now, false),
            Writers::Stopped => self.single_pass(now, true),
        };
        self.pass(last_job).await?;

        let mut snapshots = TakenSnapshots::new();
        for volume in self.task.names() {
            for snapshot in self.run(volume, WorkerStep::Commit).await? {
                snapshots.insert(volume.to_owned(), snapshot);
            }
        }
        Ok(snapshots)
    }

    /// Takes the snapshots that become the next generation of the volumes.
    pub(super) async fn capture_generation(
        &mut self,
        pause: Option<Duration>,
    ) -> Result<TakenSnapshots, CopyError> {
        let presence = &self.copier.volumes.presence;
        let task = self.task;
        let id = |volume: &str| (task.deployment.clone(), volume.to_owned());

        let snapshots = self.capture(Writers::Running { pause }).await?;
        for (volume, snapshot) in &snapshots {
            presence
                .record_copy(&mut *self.worker, &id(volume), snapshot.at)
                .await?;
        }
        Ok(snapshots)
    }

    /// Removes the snapshots of a volume that have expired since `new` was taken.
    pub(super) async fn expire(
        &mut self,
        volume: &str,
        new: &VolumeSnapshot,
        retention: &Retention,
    ) -> Result<(), CopyError> {
        let removed = async {
            let all = self.run(volume, WorkerStep::List).await?;
            let expired = retention.expired(&all, new);
            self.run(volume, WorkerStep::Forget(expired)).await
        };

        let failed = |error| CopyError::Failed(format!("cannot remove old snapshots: {error}"));
        removed.await.map(drop).map_err(failed)
    }

    /// Pauses the containers and saves the changes since the drafts, if there are any. Returns a
    /// time before which the snapshots miss no write.
    async fn freeze_if_changed(&mut self, limit: Duration) -> Result<Timestamp, CopyError> {
        let member = &self.copier.member;

        // All drafts end before the first check begins. If no volume has changed, the drafts show
        // all volumes at that instant.
        let checked_at = member.clock.now();
        if !self.pass(WorkerJob::Recheck).await? {
            return Ok(checked_at);
        }

        // The service is waiting, so the worker is not slowed down.
        let rate_limit = self.repositories.rate_limit.take();
        self.worker.set_urgent(true).await;

        let paused_at = member.clock.now();
        let writers = self.task.writers(&member.state(), &member.name);
        let paused = self.copier.volumes.pause(writers).await;
        let frozen = tokio::time::timeout(limit, self.freeze()).await;
        drop(paused);

        self.worker.set_urgent(false).await;
        self.repositories.rate_limit = rate_limit;

        let frozen = frozen.map_err(|_| {
            CopyError::Failed(format!(
                "the containers would have been paused for more than {}; raise `pause` in \
                 jaco.yaml, or back up a dump with `pause: off`",
                format_duration(limit)
            ))
        })?;
        frozen.map(|()| paused_at)
    }

    /// Saves the changes of all volumes, and fails unless they are from one instant. The pause does
    /// not prove that: it can fail, and the guard ends it if the daemon stalls.
    async fn freeze(&mut self) -> Result<(), CopyError> {
        self.pass(WorkerJob::Freeze).await?;

        for volume in self
            .task
            .names()
            .take(self.task.volumes.len().saturating_sub(1))
        {
            if self.perform(volume, WorkerJob::Recheck).await?.is_changed {
                let message = format!("{volume} changed while its containers were paused");
                return Err(CopyError::Failed(message));
            }
        }
        Ok(())
    }

    /// Runs a job for each volume. Returns true if it found any of them changed.
    async fn pass(&mut self, job: WorkerJob) -> Result<bool, CopyError> {
        let mut is_changed = false;
        for volume in self.task.names() {
            is_changed |= self.perform(volume, job.clone()).await?.is_changed;
        }
        Ok(is_changed)
    }

    fn draft(&self, precedes_pause: bool) -> WorkerJob {
        WorkerJob::Draft {
            origin: origin(&self.copier.member.state()),
            precedes_pause,
        }
    }

    fn seal(&self, at: Timestamp) -> WorkerJob {
        WorkerJob::Seal {
            at,
            is_replaced: self.is_replaced,
            deployment: self.deployment.clone(),
        }
    }

    fn single_pass(&self, at: Timestamp, is_still: bool) -> WorkerJob {
        WorkerJob::Step(WorkerStep::Capture {
            is_still,
            at,
            origin: origin(&self.copier.member.state()),
            is_replaced: self.is_replaced,
            deployment: self.deployment.clone(),
        })
    }
}
