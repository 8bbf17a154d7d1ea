//! The requests to a container engine and its answers, as data. `ports` exports these types.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::cluster::one_off::TerminalSize;
use crate::error::ErrorCode;
use crate::id::{DeploymentName, ReplicaId};
use crate::manifest::bind_facts::FileAccess;
use crate::manifest::host_access::Granted;
use crate::manifest::spec::{ContainerSpec, Content, VolumeSpec};
use crate::time::Timestamp;

/// The usage of a disk, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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

/// A name in a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeEntry {
    /// The path from the volume's root, which itself has an empty one.
    pub path: String,
    pub access: FileAccess,
    pub body: EntryBody,
    /// The time to set as that of its last change, in seconds since 1970.
    pub modified: Option<u64>,
}

impl VolumeEntry {
    /// Creates an entry at a path from the volume's root.
    pub fn new(path: &str, access: FileAccess, body: EntryBody) -> Self {
        Self {
            path: path.to_owned(),
            access,
            body,
            modified: None,
        }
    }
}

/// The type and the contents of a [`VolumeEntry`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryBody {
    Folder,
    File(Vec<u8>),
    /// A symbolic link with this target.
    Link(String),
    /// A hard link or a special file, or more data than the reader accepts.
    Other,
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
    /// The engine's disk has no room for a worker or its volumes.
    #[error("Docker's disk is full: {0}")]
    DiskFull(String),
    /// The engine rejected the request with this message.
    #[error("{0}")]
    Refused(String),
}

impl RuntimeError {
    /// Returns the error code. An unreachable engine has its own node status, so on a replica it is
    /// just `docker_error`.
    pub fn code(&self) -> ErrorCode {
        match self {
            RuntimeError::Unreachable(_) | RuntimeError::DiskFull(_) | RuntimeError::Refused(_) => {
                ErrorCode::DockerError
            }
            RuntimeError::Pull(_) => ErrorCode::ImagePullFailed,
            RuntimeError::ExternalVolumeMissing(_) => ErrorCode::ExternalVolumeMissing,
            RuntimeError::Denied(_) => ErrorCode::PermissionDenied,
            RuntimeError::VolumeNotOwned(_) => ErrorCode::VolumeNotOwned,
        }
    }
}

/// A line of a container's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    pub at: Option<Timestamp>,
    pub stderr: bool,
    /// The text without its line ending. Invalid UTF-8 is replaced.
    pub text: String,
}

/// A deployment's volume on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalVolume {
    pub name: String,
    pub deployment: DeploymentName,
    /// The volume's key in the compose file.
    pub key: String,
}

/// A command that checks a restored volume, in a container without a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeCheck {
    pub image: String,
    pub command: Vec<String>,
    pub user: Option<String>,
    pub environment: BTreeMap<String, String>,
    /// The paths at which the volume is mounted, each with the subpath that is mounted there.
    pub mounts: Vec<(String, Option<String>)>,
    /// If true, the tree that is prepared for the volume is mounted in place of its data.
    pub uses_prepared_tree: bool,
}

/// A writable mount of a running container that JACO has not created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignMount {
    /// The name of the container.
    pub container: String,
    /// The name of a Docker volume, or a path of the host.
    pub source: String,
}

/// The settings of an image that a container inherits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageDefaults {
    /// The paths of the volumes that it declares.
    pub volumes: Vec<String>,
    pub entrypoint: Vec<String>,
    pub command: Vec<String>,
    /// The names of its variables.
    pub variables: BTreeSet<String>,
}
