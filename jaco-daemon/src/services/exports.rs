//! Exports a backup or a volume, without a pause that depends on the client's speed.
//!
//! If the volume is in use, a worker takes a snapshot into a temporary repository, as for a
//! backup, and the archive comes from there. After a crash, the sweep of repositories removes it.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::copy_delays::CopyPurpose;
use jaco_core::cluster::queries::volume_users::volume_users;
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::BackupStoreError;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles, VolumeHelpers, WorkerMounts};
use jaco_core::ports::volume_worker::{SnapshotLabel, WorkerJob};
use jaco_core::volumes::tasks::export_pause;
use tokio::sync::mpsc;

use super::copy_error::CopyError;
use super::copy_watch::CopyWatch;
use super::paused_capture::PausedCapture;
use super::pauses::Pauses;
use super::repositories::{EXPORTS, ExportFolder, NodeRepositories};
use super::snapshot_store::DeploymentRepositories;
use crate::member::LocalMember;

/// The name under which a worker finds a volume that needs no repository.
const FILES: &str = "files";

/// A result of [`Archive::next`].
type NextChunk = Option<Result<Vec<u8>, String>>;

/// The data that an export reads.
pub(super) enum ExportSource {
    /// The files as they are, without a snapshot.
    Files(VolumeSpec),
    Volume(VolumeSpec),
    Backup {
        store: DeploymentRepositories,
        snapshot: String,
    },
}

/// One export of a volume.
pub(super) struct VolumeExport {
    pub(super) member: LocalMember,
    pub(super) helpers: Arc<dyn VolumeHelpers>,
    pub(super) repositories: Arc<NodeRepositories>,
    pub(super) pauses: Arc<Pauses>,
    pub(super) id: VolumeId,
}

impl VolumeExport {
    /// Returns the archive at once, since the snapshot can take longer than a call may.
    pub(super) fn start(self, source: ExportSource) -> Box<dyn Archive> {
        let (sender, chunks) = mpsc::channel(1);

        Arc::clone(&self.member.executor).spawn(Box::pin(async move {
            let sent = match source {
                ExportSource::Files(volume) => {
                    let job = WorkerJob::ExportVolume;
                    self.send(
                        &self.own_repositories(),
                        FILES,
                        job,
                        &mounts(FILES, volume),
                        &sender,
                    )
                    .await
                    .map_err(|error| format!("cannot read the volume: {error}"))
                }
                ExportSource::Volume(volume) => {
                    let folder = self.repositories.export_folder();
                    let sent = self.send_volume(&folder, volume, &sender).await;
                    self.repositories.end_export(folder).await;
                    sent
                }
                ExportSource::Backup { store, snapshot } => self
                    .send_snapshot(&store, &self.id.volume, snapshot, &sender)
                    .await
                    .map_err(|error| format!("cannot read the backup: {error}")),
            };
            let _ = sender.send(sent.err().map(Err)).await;
        }));
        Box::new(ExportedChunks(Some(chunks)))
    }

    fn own_repositories(&self) -> DeploymentRepositories {
        let files = Arc::clone(&self.repositories);

        DeploymentRepositories::on_node(&self.member, files, &EXPORTS.into())
    }

    async fn send_volume(
        &self,
        folder: &ExportFolder,
        volume: VolumeSpec,
        to: &mpsc::Sender<NextChunk>,
    ) -> Result<(), String> {
        let repositories = self.own_repositories();
        let watch = CopyWatch {
            member: &self.member,
            deployment: &self.id.deployment,
            volumes: [self.id.volume.clone()].into(),
            purpose: CopyPurpose::Export,
        };

        let captured = watch.run(self.capture(&repositories, &folder.name, volume));
        let snapshot = captured.await.map_err(|error| {
            format!("cannot take a snapshot: {error}; pass --live to export without one")
        })?;
        self.send_snapshot(&repositories, &folder.name, snapshot, to)
            .await
            .map_err(|error| format!("cannot read the snapshot: {error}"))
    }

    /// Takes a snapshot into the repository `name`, and returns its ID.
    async fn capture(
        &self,
        repositories: &DeploymentRepositories,
        name: &str,
        volume: VolumeSpec,
    ) -> Result<String, CopyError> {
        let mut worker = self.helpers.worker(&mounts(name, volume)).await?;
        let capture = PausedCapture {
            member: &self.member,
            pauses: &self.pauses,
            worker: &mut *worker,
            repositories: repositories.clone(),
            volumes: vec![name],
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
        repositories.perform(&mut *worker, name, seal).await?;
        let mut committed = repositories
            .perform(&mut *worker, name, WorkerJob::Commit)
            .await?;
        worker.close().await;

        Ok(committed.snapshots.pop().unwrap_or_default().id)
    }

    async fn send_snapshot(
        &self,
        repositories: &DeploymentRepositories,
        name: &str,
        snapshot: String,
        to: &mpsc::Sender<NextChunk>,
    ) -> Result<(), CopyError> {
        let job = WorkerJob::Export(snapshot);

        self.send(repositories, name, job, &WorkerMounts::default(), to)
            .await
    }

    async fn send(
        &self,
        repositories: &DeploymentRepositories,
        name: &str,
        job: WorkerJob,
        mounts: &WorkerMounts,
        to: &mpsc::Sender<NextChunk>,
    ) -> Result<(), CopyError> {
        let request = repositories.request(name, job);
        let files = ExportFiles {
            repositories: repositories.clone(),
            output: FileCall::Write(request.stream_path()),
            client: to.clone(),
        };

        let mut worker = self.helpers.worker(mounts).await?;
        let sent = worker.perform(&request, &files).await;
        worker.close().await;
        Ok(sent.map(drop)?)
    }
}

fn mounts(name: &str, volume: VolumeSpec) -> WorkerMounts {
    WorkerMounts {
        volumes: [(name.to_owned(), volume)].into(),
        // The volume may have been adopted, and has no labels then.
        granted: Granted {
            host: true,
            ..Granted::NONE
        },
        is_writable: false,
    }
}

/// A repository, and the output that leads to the client.
struct ExportFiles {
    repositories: DeploymentRepositories,
    output: FileCall,
    client: mpsc::Sender<NextChunk>,
}

#[async_trait]
impl RepositoryFiles for ExportFiles {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        if *call != self.output {
            return self.repositories.call(call, data).await;
        }

        let sent = self.client.send(Some(Ok(data))).await;
        sent.map_err(|_| BackupStoreError::Connection("the client has gone".to_owned()))?;
        Ok(Vec::new())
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
