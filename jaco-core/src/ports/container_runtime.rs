//! The container engine on this node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::pin::Pin;

use async_trait::async_trait;

use crate::cluster::node::Engine;
use crate::cluster::one_off::TerminalSize;
use crate::error::ErrorCode;
use crate::id::{ClusterId, ReplicaId};
use crate::images::LocalImage;
use crate::manifest::host_access::Granted;
use crate::manifest::spec::{ContainerSpec, Content, VolumeSpec};
use crate::node::usage::Counters;
use crate::secret::Secret;
use crate::time::Timestamp;

/// Starts, lists and removes containers. Ignores containers without the cluster's label. All calls
/// are idempotent, and a cancelled call may still have taken effect.
#[async_trait]
pub trait ContainerRuntime: Send + Sync + 'static {
    /// Returns the engine's version, architecture and capacity.
    async fn describe(&self) -> Result<Engine, RuntimeError>;

    /// Lists the cluster's containers on this node, in any state.
    async fn observe(&self, cluster: &ClusterId) -> Result<Vec<ObservedContainer>, RuntimeError>;

    /// Returns true if the engine has the image.
    async fn has_image(&self, image: &str) -> Result<bool, RuntimeError>;

    /// Returns the paths of the volumes that an image declares.
    async fn image_volumes(&self, image: &str) -> Result<Vec<String>, RuntimeError> {
        let _ = image;
        Ok(Vec::new())
    }

    /// Lists the engine-named volumes of containers that predate JACO naming all volumes.
    async fn engine_volumes(&self, cluster: &ClusterId) -> Result<Vec<EngineVolume>, RuntimeError> {
        let _ = cluster;
        Ok(Vec::new())
    }

    /// Returns the digest of the index that `image` currently resolves to in its registry. Fails
    /// quickly if the registry does not respond.
    async fn registry_digest(
        &self,
        image: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<String, RuntimeError>;

    /// Verifies a login with its registry.
    async fn check_login(&self, login: &RegistryLogin) -> Result<(), RuntimeError>;

    /// Lists all images in the engine.
    async fn images(&self) -> Result<Vec<LocalImage>, RuntimeError>;

    /// Removes a name from an image, and the image itself with its last name. Fails for the last
    /// name of an image that is in use. Succeeds if the name does not exist.
    async fn remove_image(&self, name: &str) -> Result<(), RuntimeError>;

    /// Returns the usage of the disk on which the engine stores images.
    async fn disk(&self) -> Result<Disk, RuntimeError>;

    /// Returns true if the engine uses its nftables firewall backend instead of iptables.
    async fn is_on_nftables(&self) -> Result<bool, RuntimeError> {
        Ok(false)
    }

    /// Pulls an image and reports the progress.
    async fn pull(
        &self,
        image: &str,
        platform: Option<&str>,
        login: Option<&RegistryLogin>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError>;

    /// Loads images from a `docker save` archive. Fails if the archive is truncated.
    async fn load(&self, archive: Box<dyn Archive>) -> Result<(), RuntimeError>;

    /// Creates a container with its volumes and files, starts it and returns the engine's id. If
    /// only the start fails, the container remains, so that the next observation shows why.
    async fn start(&self, request: &ContainerRequest) -> Result<String, RuntimeError>;

    /// Runs a container's health check once, and returns true if it passes. The engine's own record
    /// of the health is not affected. Fails if the check exceeds its timeout.
    async fn check_health(&self, container_id: &str) -> Result<bool, RuntimeError> {
        let _ = container_id;
        Ok(false)
    }

    /// Returns the TCP ports that a container's image declares with `EXPOSE`.
    async fn exposed_ports(&self, container_id: &str) -> Result<BTreeSet<u16>, RuntimeError> {
        let _ = container_id;
        Ok(BTreeSet::new())
    }

    /// Returns the CPU and memory counters of a running container.
    async fn usage(&self, container_id: &str) -> Result<Counters, RuntimeError>;

    /// Stops a container using its stop signal and grace period, then removes it and its disposable
    /// volumes. Succeeds if the container does not exist.
    async fn remove(&self, container_id: &str) -> Result<(), RuntimeError>;

    /// Works like [`Self::remove`], and awaits `last_read` while the container's log still exists.
    /// An engine that can stop a container without removing it does that first.
    async fn remove_after(
        &self,
        container_id: &str,
        last_read: LastRead<'_>,
    ) -> Result<(), RuntimeError> {
        last_read.await;
        self.remove(container_id).await
    }

    /// Subscribes to changes of the cluster's containers. The subscription is active on return.
    async fn watch(&self, cluster: &ClusterId) -> Result<Box<dyn RuntimeEvents>, RuntimeError>;
}

/// Work that reads a container's log just before the container is removed.
pub type LastRead<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// The credentials for a registry.
#[derive(Clone, Debug)]
pub struct RegistryLogin {
    /// The server address that the engine uses for the registry.
    pub server: String,
    pub username: String,
    pub password: Secret,
}

/// A streamed tar archive.
#[async_trait]
pub trait Archive: Send + 'static {
    /// Returns the next chunk, `None` at the end, or an error if the stream is interrupted.
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>>;
}

/// A subscription to engine events.
#[async_trait]
pub trait RuntimeEvents: Send {
    /// Waits for the next change. `Err` means that the stream broke: subscribe and list again.
    async fn changed(&mut self) -> Result<(), RuntimeError>;
}

/// The usage of a disk, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    pub used: u64,
    /// The total size, excluding space reserved for the superuser.
    pub size: u64,
}

impl Disk {
    /// Returns the disk with the larger share in use.
    #[must_use]
    pub fn fuller(self, other: Self) -> Self {
        let is_fuller = u128::from(self.used) * u128::from(other.size)
            >= u128::from(other.used) * u128::from(self.size);
        if is_fuller { self } else { other }
    }
}

/// The progress of a pull.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PullProgress {
    pub layers_done: u32,
    pub layers: u32,
    pub bytes_done: u64,
    pub bytes: u64,
}

/// Everything needed to create one container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerRequest {
    /// The name of the container.
    pub name: ReplicaId,
    /// The compose labels merged with JACO's.
    pub labels: BTreeMap<String, String>,
    /// The container's settings, with JACO's defaults filled in.
    pub spec: ContainerSpec,
    /// The rights with which its revision was applied.
    pub granted: Granted,
    /// The networks to attach it to.
    pub network: ContainerNetwork,
    /// True if a client will attach and must not miss any output (`container_exec::Process::Own`).
    pub is_attached: bool,
    /// The initial size of its terminal, if it has one.
    pub terminal: Option<TerminalSize>,
    /// Named volumes by compose key, with JACO's labels. Missing ones are created, unless external.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// The blobs of the spec's file trees, by hash.
    pub contents: BTreeMap<String, Content>,
}

/// The network configuration of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerNetwork {
    /// Attach to these Docker networks, in this order.
    Endpoints(Vec<Endpoint>),
    /// Provide only a loopback interface.
    None,
    /// Use the host's network.
    Host,
    /// Share the network namespace of the container with this id or name.
    SharedWith(String),
}

/// A container's attachment to one network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The Docker name of the network.
    pub network: String,
    /// The container's fixed address on it.
    pub address: Ipv4Addr,
}

/// An anonymous volume that the engine created and named for a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineVolume {
    pub replica: ReplicaId,
    pub path: String,
    pub name: String,
}

/// A container as reported by the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedContainer {
    pub id: String,
    /// The replica id from its labels. Empty if they are missing or invalid, in which case the
    /// container is removed.
    pub replica: ReplicaId,
    pub spec_hash: String,
    pub generation: u64,
    pub status: ContainerStatus,
    pub health: Option<HealthStatus>,
    pub started_at: Option<Timestamp>,
    pub finished_at: Option<Timestamp>,
    /// The exit code. Meaningful only once the container has exited.
    pub exit_code: i64,
    pub oom_killed: bool,
    /// The engine's error message, such as the reason why a start failed.
    pub error: String,
}

/// A container's status, as the engine reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContainerStatus {
    Created,
    Running,
    Paused,
    Restarting,
    Removing,
    Exited,
    Dead,
}

/// The result of a container's health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthStatus {
    Starting,
    Healthy,
    Unhealthy,
    /// No check has run since the container was paused, or since the engine became too slow to
    /// start one. The engine reports this as unhealthy.
    Unchecked,
}

/// An error from the container engine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuntimeError {
    /// The engine is not responding.
    #[error("Docker is not responding: {0}")]
    Unreachable(String),
    /// The image could not be pulled.
    #[error("{0}")]
    Pull(String),
    /// An external volume does not exist.
    #[error("external volume \"{0}\" does not exist on this node")]
    ExternalVolumeMissing(String),
    /// The container requests more host access than was granted.
    #[error("{0}")]
    Denied(String),
    /// A volume with this name exists and does not belong to the deployment.
    #[error("volume \"{0}\" exists and does not belong to this deployment")]
    VolumeNotOwned(String),
    /// The engine rejected the request with this message.
    #[error("{0}")]
    Refused(String),
}

impl RuntimeError {
    /// Returns the error code. An unreachable engine has its own node status, so on a replica it is
    /// just `docker_error`.
    pub fn code(&self) -> ErrorCode {
        match self {
            RuntimeError::Unreachable(_) | RuntimeError::Refused(_) => ErrorCode::DockerError,
            RuntimeError::Pull(_) => ErrorCode::ImagePullFailed,
            RuntimeError::ExternalVolumeMissing(_) => ErrorCode::ExternalVolumeMissing,
            RuntimeError::Denied(_) => ErrorCode::PermissionDenied,
            RuntimeError::VolumeNotOwned(_) => ErrorCode::VolumeNotOwned,
        }
    }
}
