//! Exports a backup, or a volume in use without a pause that depends on the client's speed.
//!
//! A worker takes a snapshot into a temporary repository, as for a backup. Another unpacks it into
//! a scratch volume, from which the client reads. After a crash, the sweep of the repositories and
//! the clean-up of helpers remove both.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::copy_delays::CopyPurpose;
use jaco_core::cluster::queries::volume_users::volume_users;
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::{VolumeHelpers, WorkerMounts};
use jaco_core::ports::volume_store::VolumeStore;
use jaco_core::ports::volume_worker::{SnapshotLabel, WorkerJob};
use jaco_core::volumes::tasks::export_pause;
use tokio::sync::mpsc;

use super::copy_error::CopyError;
use super::copy_watch::CopyWatch;
use super::paused_capture::PausedCapture;
use super::pauses::Pauses;
use super::repositories::{EXPORTS, NodeRepositories};
use super::snapshot_store::DeploymentRepositories;
use crate::member::LocalMember;

/// The name of the temporary repository, under which the workers also find their volume.
const NAME: &str = "volume";
/// Delay before retrying the removal of the scratch volume.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A result of [`Archive::next`].
type NextChunk = Option<Result<Vec<u8>, String>>;

/// The data that an export reads.
pub(super) enum ExportSource {
    Volume,
    Backup {
        store: DeploymentRepositories,
        snapshot: String,
    },
}

/// One export of a volume.
pub(super) struct SnapshotExport {
    pub(super) member: LocalMember,
    pub(super) store: Arc<dyn VolumeStore>,
    pub(super) helpers: Arc<dyn VolumeHelpers>,
    pub(super) repositories: Arc<NodeRepositories>,
    pub(super) pauses: Arc<Pauses>,
    pub(super) id: VolumeId,
    pub(super) volume: VolumeSpec,
}

impl SnapshotExport {
    /// Returns the archive at once, since the snapshot can take longer than a call may.
    pub(super) fn start(self, source: ExportSource) -> Box<dyn Archive> {
        let (sender, chunks) = mpsc::channel(1);

        Arc::clone(&self.member.executor).spawn(Box::pin(async move {
            let scratch = self.helpers.scratch(&self.volume);
            let sent = self.send(source, &scratch, &sender).await;
            let _ = sender.send(sent.err().map(Err)).await;

            while let Err(error) = self.helpers.discard(&scratch.engine_name).await {
                tracing::warn!(subsystem = "runtime", %error, "failed to remove scratch volume");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }));
        Box::new(ExportedChunks(Some(chunks)))
    }

    async fn send(
        &self,
        source: ExportSource,
        scratch: &VolumeSpec,
        to: &mpsc::Sender<NextChunk>,
    ) -> Result<(), String> {
        match source {
            ExportSource::Volume => self.capture(scratch).await?,
            ExportSource::Backup { store, snapshot } => self
                .unpack(&store, &self.id.volume, snapshot, scratch)
                .await
                .map_err(|error| format!("cannot unpack the backup: {error}"))?,
        }

        let archive = self.store.read(&scratch.engine_name).await;
        let mut archive = archive.map_err(|error| error.to_string())?;
        while let Some(chunk) = archive.next().await
            && to.send(Some(Ok(chunk?))).await.is_ok()
        {}
        Ok(())
    }

    async fn capture(&self, scratch: &VolumeSpec) -> Result<(), String> {
        let watch = CopyWatch {
            member: &self.member,
            deployment: &self.id.deployment,
            volumes: [self.id.volume.clone()].into(),
            purpose: CopyPurpose::Export,
        };

        let copied = self
            .repositories
            .with_export(watch.run(self.copy_to(scratch)));
        copied.await.map_err(|error| {
            format!("cannot take a snapshot: {error}; pass --live to export without one")
        })
    }

    async fn copy_to(&self, scratch: &VolumeSpec) -> Result<(), CopyError> {
        let files = Arc::clone(&self.repositories);
        let repositories = DeploymentRepositories::on_node(&self.member, files, &EXPORTS.into());

        let mut worker = self
            .helpers
            .worker(&mounts(NAME, &self.volume, false))
            .await?;
        let capture = PausedCapture {
            member: &self.member,
            pauses: &self.pauses,
            worker: &mut *worker,
            repositories: repositories.clone(),
            volumes: vec![NAME],
        };
        let at = capture
            .run(export_pause(&self.member.state(), &self.id), |state| {
                volume_users(state, &self.id).into_iter().cloned().collect()
            })
            .await?;

        let seal = WorkerJob::Seal(SnapshotLabel {
            at,
            ..SnapshotLabel::default()
        });
        repositories.perform(&mut *worker, NAME, seal).await?;
        let mut committed = repositories
            .perform(&mut *worker, NAME, WorkerJob::Commit)
            .await?;
        worker.close().await;

        let snapshot = committed.snapshots.pop().unwrap_or_default().id;
        self.unpack(&repositories, NAME, snapshot, scratch).await
    }

    async fn unpack(
        &self,
        repositories: &DeploymentRepositories,
        name: &str,
        snapshot: String,
        scratch: &VolumeSpec,
    ) -> Result<(), CopyError> {
        let mut worker = self.helpers.worker(&mounts(name, scratch, true)).await?;
        let restored = repositories
            .perform(&mut *worker, name, WorkerJob::Restore(snapshot))
            .await;

        worker.close().await;
        restored.map(drop)
    }
}

fn mounts(name: &str, volume: &VolumeSpec, is_writable: bool) -> WorkerMounts {
    WorkerMounts {
        volumes: [(name.to_owned(), volume.clone())].into(),
        // The volume may have been adopted, and has no labels then.
        granted: Granted {
            host: true,
            ..Granted::NONE
        },
        is_writable,
    }
}

/// The receiving end of an export, until the archive has ended.
struct ExportedChunks(Option<mpsc::Receiver<NextChunk>>);

#[async_trait]
impl Archive for ExportedChunks {
    async fn next(&mut self) -> NextChunk {
        let next = self.0.as_mut()?.recv().await;
        let next = next.unwrap_or_else(|| Some(Err("the export was interrupted".to_owned())));

        if !matches!(next, Some(Ok(_))) {
            self.0 = None;
        }
        next
    }
}
