//! Exports and imports entire volumes. The engine copies files only to and from containers, so each
//! volume is mounted in a helper container that never runs.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bollard::body_try_stream;
use bollard::models::{ContainerInspectResponse, Volume};
use bollard::query_parameters::{
    DownloadFromContainerOptionsBuilder, InspectContainerOptions, ListVolumesOptionsBuilder,
    RemoveVolumeOptions, UploadToContainerOptionsBuilder,
};
use futures::{StreamExt, TryStreamExt};
use jaco_core::id::{ClusterId, DeploymentName, ReplicaId};
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::labels::{
    CLUSTER_LABEL, ContainerRole, DEPLOYMENT_LABEL, HELPER_LABEL, SCRATCH_LABEL, VOLUME_LABEL,
};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_exec::RESIDENT_COMMAND;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_store::{LocalVolume, VolumeEntries, VolumeStore};
use jaco_core::time::Timestamp;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::archives::outgoing;
use super::engine::{DockerEngine, LONG_TIMEOUT, SHORT_TIMEOUT};
use super::error::{DockerFailure, ignore_not_found};
use super::idle_helper::{self, MOUNT_POINT, remove};
use super::tar_end::TarEnd;
use super::{DockerRuntime, disks, roles, volumes};

/// Number of archive bytes that cover the volume's root directory and the next two entries.
const FIRST_ENTRIES_BYTES: usize = 8192;
/// The only entry of a new ext4 file system.
const LOST_AND_FOUND: &[u8] = b"volume/lost+found/";

/// Maximum time to wait for a container's exec commands to finish before pausing it.
const QUIET_TIMEOUT: Duration = Duration::from_secs(2);
const QUIET_INTERVAL: Duration = Duration::from_millis(20);

/// A volume mounted in a helper container.
struct Mounted {
    engine: Arc<DockerEngine>,
    container: String,
}

impl Mounted {
    async fn new(engine: &Arc<DockerEngine>, volume: &str) -> Result<Self, RuntimeError> {
        let container = idle_helper::on_volume(engine, volume).await?;
        Ok(Self {
            engine: Arc::clone(engine),
            container,
        })
    }

    /// Streams the volume's contents to `chunks` until the archive ends or the receiver is dropped.
    async fn pump(
        &self,
        chunks: &mpsc::Sender<Result<Vec<u8>, String>>,
    ) -> Result<(), DockerFailure> {
        let docker = self.engine.client().await?.docker;
        let options = DownloadFromContainerOptionsBuilder::new()
            .path(MOUNT_POINT)
            .build();
        let mut end = TarEnd::default();
        let mut archive = Box::pin(docker.download_from_container(&self.container, Some(options)));
        loop {
            let next = async { archive.next().await.transpose() };
            let Some(chunk) = self.engine.within(LONG_TIMEOUT, next).await? else {
                return end.is_complete().ok_or_else(incomplete_read);
            };
            end.follow(&chunk);
            if !chunk.is_empty() && chunks.send(Ok(chunk.to_vec())).await.is_err() {
                return Ok(());
            }
        }
    }

    /// Returns the start of the volume's archive.
    async fn first_entries(&self) -> Result<Vec<u8>, DockerFailure> {
        let (sender, mut chunks) = mpsc::channel(1);
        let pump = async move { self.pump(&sender).await };
        let read = async move {
            let mut start = Vec::new();
            while start.len() < FIRST_ENTRIES_BYTES
                && let Some(Ok(chunk)) = chunks.recv().await
            {
                start.extend(chunk);
            }
            start
        };

        let (pumped, start) = futures::future::join(pump, read).await;
        pumped.map(|()| start)
    }

    async fn fill(&self, archive: Box<dyn Archive>) -> Result<(), DockerFailure> {
        let docker = self.engine.client().await?.docker;
        // Upload to `/`: the archive includes the volume's root directory and its owner.
        let options = UploadToContainerOptionsBuilder::new().path("/").build();
        let (chunks, progress) = outgoing(archive);
        let end = Arc::new(Mutex::new(TarEnd::default()));
        let sent = Arc::clone(&end);
        let body = body_try_stream(chunks.inspect_ok(move |chunk| sent.lock().follow(chunk)));
        let filled = docker.upload_to_container(&self.container, Some(options), body);
        progress.wait(filled).await??;

        if end.lock().is_truncated() {
            return Err(DockerFailure::Refused {
                status: 0,
                reason: "the archive is incomplete: it has no end marker".to_owned(),
            });
        }
        Ok(())
    }

    async fn close(self) {
        if let Err(failure) = remove(&self.engine, &self.container).await {
            tracing::warn!(
                subsystem = "runtime",
                container = self.container,
                ?failure,
                "failed to remove helper container"
            );
        }
    }
}

/// Returns the time of an archive's first entry, the volume's root, if the volume has no data.
fn time_of_empty_root(start: &[u8]) -> io::Result<Option<Timestamp>> {
    let mut archive = tar::Archive::new(start);
    let mut entries = archive.entries()?;

    let root = entries.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    let modified = Timestamp(root.header().mtime()?.saturating_mul(1_000));

    let is_empty = entries.all(|entry| entry.is_ok_and(|it| *it.path_bytes() == *LOST_AND_FOUND));
    Ok(is_empty.then_some(modified))
}

fn incomplete_read() -> DockerFailure {
    let reason =
        "Docker could not read the entire volume; a file may have changed while it was copied";
    DockerFailure::Refused {
        status: 0,
        reason: reason.to_owned(),
    }
}

#[async_trait]
impl VolumeStore for DockerRuntime {
    async fn list(&self, cluster: &ClusterId) -> Result<Vec<LocalVolume>, RuntimeError> {
        let label = format!("{CLUSTER_LABEL}={cluster}");
        let volumes = self.listed(HashMap::from([("label", vec![label])]));
        let local = volumes.await?.into_iter().filter_map(|volume| {
            Some(LocalVolume {
                name: volume.name,
                deployment: DeploymentName::new(volume.labels.get(DEPLOYMENT_LABEL)?),
                key: volume.labels.get(VOLUME_LABEL)?.clone(),
            })
        });
        Ok(local.collect())
    }

    async fn unlabelled(&self) -> Result<Vec<String>, RuntimeError> {
        let volumes = self.listed(HashMap::new()).await?.into_iter();
        let unlabelled = volumes.filter(|volume| volume.labels.is_empty());
        Ok(unlabelled.map(|volume| volume.name).collect())
    }

    async fn labels(&self, name: &str) -> Result<Option<BTreeMap<String, String>>, RuntimeError> {
        let volume = volumes::find(self.engine(), name).await?;
        Ok(volume.map(|volume| volume.labels.into_iter().collect()))
    }

    async fn own_disk(&self, name: &str) -> Result<Option<String>, RuntimeError> {
        let Some(volume) = volumes::find(self.engine(), name).await? else {
            return Ok(None);
        };

        disks::own_disk(&volume)
            .map_err(|error| RuntimeError::Refused(format!("cannot read the mount table: {error}")))
    }

    async fn is_empty(&self, volume: &VolumeSpec) -> Result<bool, RuntimeError> {
        let adopts = Granted {
            host: true,
            ..Granted::NONE
        };
        volumes::ensure(self.engine(), volume, adopts).await?;
        Ok(self.empty_since(&volume.engine_name).await?.is_some())
    }

    async fn has_directory(&self, name: &str) -> Result<bool, RuntimeError> {
        Ok(self.start_of_volume(name).await?.is_some())
    }

    async fn empty_since(&self, name: &str) -> Result<Option<Timestamp>, RuntimeError> {
        let Some(start) = self.start_of_volume(name).await? else {
            return Ok(Some(Timestamp::default()));
        };

        time_of_empty_root(&start)
            .map_err(|error| RuntimeError::Refused(format!("cannot read volume {name}: {error}")))
    }

    async fn fill(&self, name: &str, archive: Box<dyn Archive>) -> Result<(), RuntimeError> {
        let mounted = Mounted::new(self.engine(), name).await?;
        let filled = mounted.fill(archive).await;
        mounted.close().await;
        filled?;
        if self.empty_since(name).await?.is_some() {
            let reason = "the archive has no files under `volume/`, so it is not a volume backup";
            return Err(RuntimeError::Refused(reason.to_owned()));
        }
        Ok(())
    }

    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        volumes::check_name(name)?;
        let docker = self.engine().client().await?.docker;
        let removed = docker.remove_volume(name, None::<RemoveVolumeOptions>);
        let removed = self.engine().within(LONG_TIMEOUT, removed).await;
        Ok(ignore_not_found(removed)?)
    }

    async fn pause(&self, replica: &ReplicaId, pause: bool) -> Result<(), RuntimeError> {
        let docker = self.engine().client().await?.docker;
        let name = replica.as_str();
        if pause {
            // Pause the container even if the wait times out.
            let _ = tokio::time::timeout(QUIET_TIMEOUT, self.wait_for_execs(name)).await;
        }
        let done = if pause {
            self.engine()
                .within(SHORT_TIMEOUT, docker.pause_container(name))
                .await
        } else {
            self.engine()
                .within(SHORT_TIMEOUT, docker.unpause_container(name))
                .await
        };
        match ignore_not_found(done) {
            // A container that is not running cannot write, so it needs no pause.
            Err(failure) if pause && failure.is_conflict() => Ok(()),
            Err(failure) if !pause && !self.is_paused(name).await? => {
                tracing::debug!(
                    subsystem = "runtime",
                    name,
                    ?failure,
                    "container was not paused"
                );
                Ok(())
            }
            done => Ok(done?),
        }
    }

    fn entries(&self) -> Option<&dyn VolumeEntries> {
        Some(self)
    }

    async fn close_all(&self) -> Result<(), RuntimeError> {
        let filters = [("label", HELPER_LABEL)];
        for container in roles::list(self.engine(), ContainerRole::Helper, &filters).await? {
            remove(self.engine(), &container.id.unwrap_or_default()).await?;
        }
        let scratch = HashMap::from([("label", vec![SCRATCH_LABEL.to_owned()])]);
        for volume in self.listed(scratch).await? {
            // Earlier versions let a compose file put that label on a deployment's volume.
            if !volume.labels.contains_key(CLUSTER_LABEL) {
                self.remove_volume(&volume.name).await?;
            }
        }
        Ok(())
    }
}

impl DockerRuntime {
    /// Returns the start of a volume's archive, or `None` if its directory is gone.
    async fn start_of_volume(&self, name: &str) -> Result<Option<Vec<u8>>, RuntimeError> {
        let mounted = Mounted::new(self.engine(), name).await?;
        let start = mounted.first_entries().await;
        mounted.close().await;

        match start {
            Err(failure) if failure.is_directory_gone() => Ok(None),
            start => Ok(Some(start?)),
        }
    }

    async fn listed(
        &self,
        filters: HashMap<&str, Vec<String>>,
    ) -> Result<Vec<Volume>, DockerFailure> {
        let docker = self.engine().client().await?.docker;
        let options = ListVolumesOptionsBuilder::new().filters(&filters).build();
        let listed = docker.list_volumes(Some(options));
        let listed = self.engine().within(SHORT_TIMEOUT, listed).await?;
        Ok(listed.volumes.unwrap_or_default())
    }

    async fn is_paused(&self, container: &str) -> Result<bool, DockerFailure> {
        match self.inspected(container).await {
            Ok(found) => Ok(found.state.and_then(|state| state.paused) == Some(true)),
            Err(failure) if failure.is_not_found() => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    /// Waits until no exec command, such as a health check, is running in a container. Engine 20.10
    /// has been seen to hang when pausing a container that is checked every second.
    async fn wait_for_execs(&self, container: &str) -> Result<(), DockerFailure> {
        while let Some(commands) = self.inspected(container).await?.exec_ids
            && !self.are_resident(&commands).await?
        {
            tokio::time::sleep(QUIET_INTERVAL).await;
        }
        Ok(())
    }

    async fn are_resident(&self, commands: &[String]) -> Result<bool, DockerFailure> {
        let docker = self.engine().client().await?.docker;

        for id in commands {
            let inspection = self.engine().within(SHORT_TIMEOUT, docker.inspect_exec(id));
            let process = inspection.await.ok().and_then(|exec| exec.process_config);
            let arguments = process.and_then(|process| process.arguments);
            if !arguments
                .iter()
                .flatten()
                .any(|word| word == RESIDENT_COMMAND)
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn inspected(&self, container: &str) -> Result<ContainerInspectResponse, DockerFailure> {
        let docker = self.engine().client().await?.docker;
        let inspection = docker.inspect_container(container, None::<InspectContainerOptions>);
        self.engine().within(SHORT_TIMEOUT, inspection).await
    }
}
