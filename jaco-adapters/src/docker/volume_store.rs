//! Whole volumes, in and out. The engine copies files only from and to containers, so that a volume
//! is mounted in one that never runs.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bollard::body_try_stream;
use bollard::models::{
    ContainerCreateBody, ContainerInspectResponse, HostConfig, Mount, MountType,
    MountVolumeOptions, Volume,
};
use bollard::query_parameters::{
    CreateContainerOptions, CreateImageOptionsBuilder, DownloadFromContainerOptionsBuilder,
    InspectContainerOptions, ListContainersOptionsBuilder, ListVolumesOptionsBuilder,
    RemoveContainerOptionsBuilder, RemoveVolumeOptions, UploadToContainerOptionsBuilder,
};
use futures::{StreamExt, TryStreamExt};
use jaco_core::id::{ClusterId, DeploymentName, ReplicaId};
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::labels::{CLUSTER_LABEL, DEPLOYMENT_LABEL, VOLUME_LABEL};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_store::{LocalVolume, VolumeStore};
use tokio::sync::mpsc;

use super::archives::outgoing;
use super::engine::{DockerEngine, LONG, SHORT};
use super::error::{DockerFailure, gone_is_fine};
use super::tar_end::TarEnd;
use super::{DockerRuntime, images, volumes};

/// An image with nothing in it, for containers that never run.
const IMAGE: (&str, &str) = ("jaco-volume", "1");
/// The label of those containers.
const LABEL: &str = "jaco.volume";
/// Where they have the volume.
const PLACE: &str = "/volume";
/// Enough for the volume's own directory and the next entry.
const FIRST_ENTRIES_BYTES: usize = 4096;

/// The longest wait for the commands of a container before it is paused.
const QUIET_TIMEOUT: Duration = Duration::from_secs(2);
const QUIET_INTERVAL: Duration = Duration::from_millis(20);

/// A volume in a container.
struct Mounted {
    engine: Arc<DockerEngine>,
    container: String,
}

impl Mounted {
    async fn new(engine: &Arc<DockerEngine>, volume: &str) -> Result<Self, RuntimeError> {
        check_plain(engine, volume).await?;
        ensure_image(engine).await?;
        let mount = Mount {
            target: Some(PLACE.to_owned()),
            source: Some(volume.to_owned()),
            typ: Some(MountType::VOLUME),
            volume_options: Some(MountVolumeOptions {
                no_copy: Some(true),
                ..Default::default()
            }),
            ..Default::default()
        };
        let body = ContainerCreateBody {
            image: Some(format!("{}:{}", IMAGE.0, IMAGE.1)),
            cmd: Some(vec!["-".to_owned()]),
            labels: Some(HashMap::from([(LABEL.to_owned(), volume.to_owned())])),
            host_config: Some(HostConfig {
                mounts: Some(vec![mount]),
                network_mode: Some("none".to_owned()),
                ..Default::default()
            }),
            ..Default::default()
        };
        let docker = engine.client().await?.docker;
        let made = docker.create_container(None::<CreateContainerOptions>, body);
        let container = engine.within(LONG, made).await?.id;
        Ok(Self {
            engine: Arc::clone(engine),
            container,
        })
    }

    /// Gives what is in the volume to `pieces`, until nobody wants more.
    async fn pump(
        &self,
        pieces: &mpsc::Sender<Result<Vec<u8>, String>>,
    ) -> Result<(), DockerFailure> {
        let docker = self.engine.client().await?.docker;
        let options = DownloadFromContainerOptionsBuilder::new()
            .path(PLACE)
            .build();
        let mut end = TarEnd::default();
        let mut archive = Box::pin(docker.download_from_container(&self.container, Some(options)));
        loop {
            let next = async { archive.next().await.transpose() };
            let Some(piece) = self.engine.within(LONG, next).await? else {
                return end.is_whole().then_some(()).ok_or_else(unread);
            };
            end.follow(&piece);
            if !piece.is_empty() && pieces.send(Ok(piece.to_vec())).await.is_err() {
                return Ok(());
            }
        }
    }

    async fn fill(&self, archive: Box<dyn Archive>) -> Result<(), DockerFailure> {
        let docker = self.engine.client().await?.docker;
        // The volume's own directory is in the archive, with its owner.
        let options = UploadToContainerOptionsBuilder::new().path("/").build();
        let (pieces, progress) = outgoing(archive);
        let body = body_try_stream(pieces);
        let filled = docker.upload_to_container(&self.container, Some(options), body);
        Ok(progress.wait(filled).await??)
    }

    async fn close(self) {
        if let Err(failure) = remove(&self.engine, &self.container).await {
            tracing::warn!(
                subsystem = "runtime",
                container = self.container,
                ?failure,
                "remove"
            );
        }
    }
}

/// Options of a volume can make it any directory of the host, or of another one.
async fn check_plain(engine: &DockerEngine, name: &str) -> Result<(), RuntimeError> {
    volumes::check_name(name)?;
    let docker = engine.client().await?.docker;
    let volume = engine.within(SHORT, docker.inspect_volume(name)).await?;
    if volume.driver == "local" && volume.options.is_empty() {
        return Ok(());
    }
    Err(RuntimeError::Refused(format!(
        "volume {name} has a driver or options of its own: copy its data where that comes from"
    )))
}

fn unread() -> DockerFailure {
    let reason = "the engine could not read all of it; a file may have changed meanwhile";
    DockerFailure::Refused {
        status: 0,
        reason: reason.to_owned(),
    }
}

async fn remove(engine: &DockerEngine, container: &str) -> Result<(), DockerFailure> {
    let docker = engine.client().await?.docker;
    let options = RemoveContainerOptionsBuilder::new().force(true).build();
    let removed = docker.remove_container(container, Some(options));
    gone_is_fine(engine.within(LONG, removed).await)
}

async fn ensure_image(engine: &DockerEngine) -> Result<(), RuntimeError> {
    let (name, tag) = IMAGE;
    if images::has(engine, &format!("{name}:{tag}")).await? {
        return Ok(());
    }
    let docker = engine.client().await?.docker;
    let options = CreateImageOptionsBuilder::new()
        .from_src("-")
        .repo(name)
        .tag(tag)
        .build();
    // The end of an archive without entries.
    let nothing = bollard::body_full(vec![0; 1024].into());
    let made = docker.create_image(Some(options), Some(nothing), None);
    engine
        .within(LONG, made.try_for_each(async |_| Ok(())))
        .await?;
    Ok(())
}

/// What is read from a volume.
struct VolumeArchive(mpsc::Receiver<Result<Vec<u8>, String>>);

#[async_trait]
impl Archive for VolumeArchive {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        self.0.recv().await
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

    async fn read(&self, name: &str) -> Result<Box<dyn Archive>, RuntimeError> {
        let mounted = Mounted::new(self.engine(), name).await?;
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            if let Err(failure) = mounted.pump(&sender).await {
                let reason = RuntimeError::from(failure).to_string();
                let _ = sender.send(Err(reason)).await;
            }
            // Before the reader sees the end: nobody can remove the volume until then.
            mounted.close().await;
            drop(sender);
        });
        Ok(Box::new(VolumeArchive(receiver)))
    }

    async fn is_empty(&self, volume: &VolumeSpec) -> Result<bool, RuntimeError> {
        volumes::ensure(self.engine(), volume, Granted::default()).await?;
        self.has_nothing(&volume.engine_name).await
    }

    async fn fill(&self, name: &str, archive: Box<dyn Archive>) -> Result<(), RuntimeError> {
        let mounted = Mounted::new(self.engine(), name).await?;
        let filled = mounted.fill(archive).await;
        mounted.close().await;
        filled?;
        if self.has_nothing(name).await? {
            let reason = "the archive has no files in a directory `volume`, as backups have";
            return Err(RuntimeError::Refused(reason.to_owned()));
        }
        Ok(())
    }

    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        volumes::check_name(name)?;
        let docker = self.engine().client().await?.docker;
        let removed = docker.remove_volume(name, None::<RemoveVolumeOptions>);
        let removed = self.engine().within(LONG, removed).await;
        Ok(gone_is_fine(removed)?)
    }

    async fn pause(&self, replica: &ReplicaId, pause: bool) -> Result<(), RuntimeError> {
        let docker = self.engine().client().await?.docker;
        let name = replica.as_str();
        if pause {
            // It is paused in any case.
            let _ = tokio::time::timeout(QUIET_TIMEOUT, self.is_quiet(name)).await;
        }
        let done = if pause {
            self.engine()
                .within(SHORT, docker.pause_container(name))
                .await
        } else {
            self.engine()
                .within(SHORT, docker.unpause_container(name))
                .await
        };
        match gone_is_fine(done) {
            // One that does not run writes nothing.
            Err(failure) if pause && failure.is_conflict() => Ok(()),
            Err(failure) if !pause && !self.is_paused(name).await? => {
                tracing::debug!(subsystem = "runtime", name, ?failure, "was not paused");
                Ok(())
            }
            done => Ok(done?),
        }
    }

    async fn close_all(&self) -> Result<(), RuntimeError> {
        let docker = self.engine().client().await?.docker;
        let options = ListContainersOptionsBuilder::new()
            .all(true)
            .filters(&HashMap::from([("label", vec![LABEL])]))
            .build();
        let left = docker.list_containers(Some(options));
        for container in self.engine().within(SHORT, left).await? {
            remove(self.engine(), &container.id.unwrap_or_default()).await?;
        }
        Ok(())
    }
}

impl DockerRuntime {
    async fn listed(
        &self,
        filters: HashMap<&str, Vec<String>>,
    ) -> Result<Vec<Volume>, DockerFailure> {
        let docker = self.engine().client().await?.docker;
        let options = ListVolumesOptionsBuilder::new().filters(&filters).build();
        let listed = docker.list_volumes(Some(options));
        let listed = self.engine().within(SHORT, listed).await?;
        Ok(listed.volumes.unwrap_or_default())
    }

    async fn is_paused(&self, container: &str) -> Result<bool, DockerFailure> {
        match self.inspected(container).await {
            Ok(found) => Ok(found.state.and_then(|state| state.paused) == Some(true)),
            Err(failure) if failure.is_not_found() => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    /// Waits until no command, such as a health check, runs in a container. Engine 20.10 was seen
    /// to hang on a container that was paused while it was checked every second.
    async fn is_quiet(&self, container: &str) -> Result<(), DockerFailure> {
        while let Some(commands) = self.inspected(container).await?.exec_ids
            && !commands.is_empty()
        {
            tokio::time::sleep(QUIET_INTERVAL).await;
        }
        Ok(())
    }

    async fn inspected(&self, container: &str) -> Result<ContainerInspectResponse, DockerFailure> {
        let docker = self.engine().client().await?.docker;
        let inspection = docker.inspect_container(container, None::<InspectContainerOptions>);
        self.engine().within(SHORT, inspection).await
    }

    async fn has_nothing(&self, name: &str) -> Result<bool, RuntimeError> {
        let mounted = Mounted::new(self.engine(), name).await?;
        let (sender, mut pieces) = mpsc::channel(1);
        let read = async move {
            let mut start = Vec::new();
            while start.len() < FIRST_ENTRIES_BYTES
                && let Some(Ok(piece)) = pieces.recv().await
            {
                start.extend(piece);
            }
            start
        };
        let pump = async {
            let sender = sender;
            mounted.pump(&sender).await
        };
        let (pumped, start) = futures::future::join(pump, read).await;
        mounted.close().await;
        pumped?;
        let mut archive = tar::Archive::new(start.as_slice());
        let entries = archive.entries();
        let entries = entries
            .map_err(|error| RuntimeError::Refused(format!("read volume {name}: {error}")))?;
        // The first one is the volume itself.
        Ok(entries.take(2).count() < 2)
    }
}
