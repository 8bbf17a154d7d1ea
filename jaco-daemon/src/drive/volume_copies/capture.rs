//! Takes snapshots of a task's volumes at one moment, and removes expired ones.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::volume_copies::{SnapshotIds, VolumeSnapshot};
use jaco_core::cluster::wal_archive::WalBase;
use jaco_core::ports::volume_copies::VolumeWorker;
use jaco_core::ports::volume_worker::{JobOutcome, SnapshotLabel, WorkerJob};
use jaco_core::volumes::snapshots::{Retention, origin};
use jaco_core::volumes::tasks::{CopyTask, CopyWork};

use super::copier::Copier;
use crate::services::copy_error::CopyError;
use crate::services::paused_capture::PausedCapture;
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

        // A migration that passes during the capture may be missing from it.
        let member = &self.copier.member;
        let state = member.state();
        let mut at = member.clock.now();

        let is_drafted = match writers {
            Writers::Running { pause: Some(limit) } => {
                let capture = PausedCapture {
                    member,
                    pauses: &self.copier.volumes.pauses,
                    worker: &mut *self.worker,
                    repositories: self.repositories.clone(),
                    volumes: self.task.names().collect(),
                };
                at = capture
                    .run(limit, |state| self.task.writers(state, &member.name))
                    .await?;
                true
            }
            // A snapshot of the stopped containers follows, so this one need not be consistent.
            Writers::Running { pause: None }
                if matches!(self.task.work, CopyWork::Stage { .. }) =>
            {
                for volume in self.task.names() {
                    let draft = WorkerJob::Draft {
                        origin: origin(&state),
                        precedes_pause: false,
                    };
                    self.perform(volume, draft).await?;
                }
                true
            }
            Writers::Running { pause: None } | Writers::Stopped => false,
        };

        let sealed_at = member.clock.now();
        for volume in self.task.names() {
            let base = match &self.task.work {
                CopyWork::Backup(run) => run.bases.get(volume).cloned(),
                _ => None,
            };
            let label = SnapshotLabel {
                at,
                is_replaced: self.is_replaced,
                migrations: state.migration_marks(&self.task.deployment, volume),
                wal: base.map(|base| Box::new(WalBase { sealed_at, ..base })),
                deployment: self.deployment.clone(),
            };
            let job = if is_drafted {
                WorkerJob::Seal(label)
            } else {
                WorkerJob::Capture {
                    origin: origin(&state),
                    is_still: matches!(writers, Writers::Stopped),
                    label,
                }
            };
            self.perform(volume, job).await?;
        }

        let mut snapshots = TakenSnapshots::new();
        for volume in self.task.names() {
            for snapshot in self.perform(volume, WorkerJob::Commit).await?.snapshots {
                snapshots.insert(volume.to_owned(), snapshot);
            }
        }
        Ok(snapshots)
    }

    /// Takes a snapshot of each volume, which nothing writes to, and reads it back.
    pub(super) async fn capture_verified(&mut self) -> Result<SnapshotIds, CopyError> {
        let saved = snapshot_ids(self.capture(Writers::Stopped).await?);

        for (volume, snapshot) in &saved {
            self.perform(volume, WorkerJob::Verify(snapshot.clone()))
                .await?;
        }
        Ok(saved)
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
            let all = self.perform(volume, WorkerJob::List).await?.snapshots;
            let expired = retention.expired(&all, new);
            self.perform(volume, WorkerJob::Forget(expired)).await
        };

        let failed = |error| CopyError::Failed(format!("cannot remove old snapshots: {error}"));
        removed.await.map(drop).map_err(failed)
    }
}

pub(super) fn snapshot_ids(snapshots: TakenSnapshots) -> SnapshotIds {
    snapshots
        .into_iter()
        .map(|(volume, snapshot)| (volume, snapshot.id))
        .collect()
}
