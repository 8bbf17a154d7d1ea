//! Takes snapshots of a task's volumes at one moment, and removes expired ones.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::ports::volume_copies::{VolumeWorker, WorkerStep};
use jaco_core::ports::volume_worker::{JobOutcome, WorkerJob};
use jaco_core::time::format_duration;
use jaco_core::volumes::snapshots::{Retention, origin};
use jaco_core::volumes::tasks::CopyTask;

use super::copier::Copier;
use crate::daemon::services::snapshot_store::{CopyError, DeploymentRepositories};

/// Snapshots by volume.
pub(super) type TakenSnapshots = BTreeMap<String, VolumeSnapshot>;

/// The state of the containers while their volumes are copied.
#[derive(Clone, Copy)]
pub(super) enum Writers {
    /// They run. With a limit, they are paused for a second pass over what has changed since the
    /// first.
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

    fn step(&self, is_still: bool) -> WorkerStep {
        let member = &self.copier.member;
        WorkerStep::Capture {
            is_still,
            at: member.clock.now(),
            origin: origin(&member.state()),
            is_replaced: self.is_replaced,
            deployment: self.deployment.clone(),
        }
    }

    async fn pass(&mut self, step: WorkerStep) -> Result<(), CopyError> {
        for volume in self.task.names() {
            self.run(volume, step.clone()).await?;
        }
        Ok(())
    }

    /// Takes a snapshot of each volume.
    pub(super) async fn capture(&mut self, writers: Writers) -> Result<TakenSnapshots, CopyError> {
        self.pass(self.step(matches!(writers, Writers::Stopped)))
            .await?;
        if let Writers::Running { pause: Some(limit) } = writers {
            self.paused_pass(limit).await?;
        }
        let mut snapshots = TakenSnapshots::new();
        for volume in self.task.names() {
            let committed = self.run(volume, WorkerStep::Commit).await?;
            snapshots.extend(committed.into_iter().map(|it| (volume.to_owned(), it)));
        }
        Ok(snapshots)
    }

    async fn paused_pass(&mut self, limit: Duration) -> Result<(), CopyError> {
        let member = &self.copier.member;
        let (step, writers) = (
            self.step(true),
            self.task.writers(&member.state(), &member.name),
        );
        // The service is waiting, so this pass is not slowed down.
        let rate_limit = self.repositories.rate_limit.take();
        let _paused = self.copier.volumes.pause(writers).await;
        let passed = tokio::time::timeout(limit, self.pass(step)).await;
        self.repositories.rate_limit = rate_limit;
        passed.map_err(|_| {
            CopyError::Failed(format!(
                "the containers would have been paused for more than {}; raise `pause` in \
                 jaco.yaml, or back up a dump with `pause: off`",
                format_duration(limit)
            ))
        })?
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
}
