//! The spec of a container. Every field affects the container, so all of them are hashed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::labels::without_reserved;
use super::paths::parents;
use super::tuning::Tuning;
use crate::values::image_reference::{Digest, PinnedImage};

/// The container settings of a service. An unset field uses the default of Docker or the image.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
    pub image: String,
    /// The digest that the image's tag resolved to at apply time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<Digest>,
    pub command: Option<Vec<String>>,
    pub entrypoint: Option<Vec<String>>,
    /// The variables after interpolation and env files. Values are redacted in all output.
    pub environment: BTreeMap<String, String>,
    /// The mounts, sorted by target.
    pub mounts: Vec<Mount>,
    pub healthcheck: Option<Healthcheck>,
    /// The health check interval while the container is starting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_interval: Option<Duration>,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub user: Option<String>,
    pub group_add: Vec<String>,
    pub working_dir: Option<String>,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    pub privileged: bool,
    pub security_opt: Vec<String>,
    pub sysctls: BTreeMap<String, String>,
    pub ulimits: BTreeMap<String, Ulimit>,
    pub read_only: bool,
    pub logging: Option<Logging>,
    pub stop_signal: Option<String>,
    pub stop_grace_period: Option<Duration>,
    pub hostname: Option<String>,
    pub domainname: Option<String>,
    /// Entries in Docker's `host:address` format.
    pub extra_hosts: Vec<String>,
    pub dns: Vec<String>,
    pub dns_search: Vec<String>,
    pub dns_opt: Vec<String>,
    pub init: Option<bool>,
    /// The size of `/dev/shm`, in bytes.
    pub shm_size: Option<u64>,
    pub ipc: Option<String>,
    pub pid: Option<String>,
    pub uts: Option<String>,
    pub userns_mode: Option<String>,
    pub cgroup: Option<String>,
    pub cgroup_parent: Option<String>,
    pub devices: Vec<Device>,
    pub gpus: Vec<GpuRequest>,
    pub limits: Limits,
    #[serde(default, skip_serializing_if = "Tuning::is_default")]
    pub tuning: Box<Tuning>,
    /// The platform, as `os/arch[/variant]`.
    pub platform: Option<String>,
    pub runtime: Option<String>,
    pub stdin_open: bool,
    pub tty: bool,
    pub post_start: Vec<Hook>,
    pub pre_stop: Vec<Hook>,
}

impl ContainerSpec {
    /// Returns the reference by which Docker finds the image.
    pub fn reference(&self) -> String {
        match &self.digest {
            Some(digest) => digest.reference(&self.image),
            None => self.image.clone(),
        }
    }

    /// Returns the image and its digest for display.
    pub fn pinned(&self) -> PinnedImage {
        PinnedImage {
            image: self.image.clone(),
            digest: self
                .digest
                .as_ref()
                .map(|digest| digest.as_str().to_owned()),
        }
    }
}

/// Omits most fields, since environment values and anything derived from them may be secret.
impl fmt::Debug for ContainerSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContainerSpec")
            .field("image", &self.image)
            .field("mounts", &self.mounts)
            .finish_non_exhaustive()
    }
}

/// The resource limits that Docker enforces on a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// The CPU limit, in thousandths of a core.
    pub cpu_millis: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub memory_reservation_bytes: Option<u64>,
    pub pids: Option<i64>,
    pub cpu_shares: Option<u64>,
    pub cpuset: Option<String>,
}

/// A mount in a container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mount {
    /// Absolute path in the container.
    pub target: String,
    pub source: MountSource,
    pub read_only: bool,
}

/// The source of a mount.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MountSource {
    /// A named volume, by its compose key.
    Volume {
        key: String,
        nocopy: bool,
        subpath: Option<String>,
    },
    /// An anonymous volume. It is kept for the service unless its path is disposable.
    Anonymous,
    /// A path on the host.
    Bind(BindSource),
    /// An in-memory file system.
    Tmpfs {
        size_bytes: Option<u64>,
        mode: Option<u32>,
        options: Option<String>,
    },
    /// Files bundled with the deployment: a secret, a config or a relative bind. Read-only files
    /// are served from a tmpfs on the node, and writable ones are copied into the container.
    Files(FileTree),
}

/// A bind mount of an absolute host path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BindSource {
    pub path: String,
    pub create_host_path: bool,
    pub propagation: Option<String>,
    /// The SELinux relabeling option, `z` or `Z`.
    pub selinux: Option<String>,
}

/// The paths that every host has, with the same meaning.
const SYSTEM_FILES: [&str; 6] = [
    "/etc/localtime",
    "/etc/timezone",
    "/etc/ssl/certs",
    "/etc/ssl/certs/ca-certificates.crt",
    "/lib/modules",
    "/usr/share/zoneinfo",
];

impl BindSource {
    pub(crate) fn is_system_file(&self) -> bool {
        SYSTEM_FILES.contains(&self.path.trim_end_matches('/'))
            || self.path.starts_with("/usr/share/zoneinfo/")
    }
}

/// Files to write under a mount's target. A single file with an empty path is the target itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileTree {
    pub kind: FileKind,
    pub files: Vec<FileEntry>,
    #[serde(default, skip_serializing_if = "TreeShape::is_empty")]
    pub shape: TreeShape,
}

/// The parts of a bound folder that are not files. Paths are relative to that folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TreeShape {
    /// The folders without a file, such as the mount point of a volume.
    pub folders: BTreeSet<String>,
    /// The target of each symbolic link that stays in the bind.
    pub links: BTreeMap<String, String>,
}

impl TreeShape {
    pub(crate) fn is_empty(&self) -> bool {
        self.folders.is_empty() && self.links.is_empty()
    }

    /// Returns true for a link or a path below one. The tree has copies of the files there.
    pub fn is_linked(&self, path: &str) -> bool {
        self.links.contains_key(path) || parents(path).any(|parent| self.links.contains_key(parent))
    }
}

impl FileTree {
    /// Returns true if the tree is a single file rather than a directory.
    pub fn is_file(&self) -> bool {
        matches!(&*self.files, [file] if file.path.is_empty())
    }

    /// Returns the packs of a large bind, which has one entry for all its files.
    pub fn packed(&self) -> Option<&PackedTree> {
        self.files.first()?.packed.as_ref()
    }
}

/// The files of a large bind. See [`crate::packed_tree`].
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PackedTree {
    /// The number of files.
    pub files: usize,
    /// The size of all files in bytes.
    pub bytes: u64,
    /// The hashes of the packs, in order.
    pub packs: Vec<String>,
    /// The hash of each env file among them, by its path.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env_files: BTreeMap<String, String>,
}

/// The kind of a file tree, which determines how it is displayed and stored.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum FileKind {
    Secret,
    Config,
    Bind,
}

/// One file of a [`FileTree`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileEntry {
    /// The name of the cluster secret or config, if it is one. `content` is then set to its newest
    /// version at apply time (see `cluster::files`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<String>,
    /// The path relative to the mount's target, or empty if the target is the file.
    pub path: String,
    /// The hex SHA-256 of the bytes, which is a key of `DeploymentSpec::contents`.
    pub content: String,
    /// The Unix permission bits.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// Set if this entry stands for an entire bind. `content` is then its ID, and not a blob.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packed: Option<PackedTree>,
}

/// A health check that Docker runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Healthcheck {
    /// Disables all checks, including the image's (`disable: true` or `test: NONE`).
    Disabled,
    /// An explicit check. Unset fields come from the image or Docker's defaults.
    Test {
        /// `["CMD", …]` or `["CMD-SHELL", text]`. If empty, the image's test is used.
        test: Vec<String>,
        interval: Option<Duration>,
        timeout: Option<Duration>,
        start_period: Option<Duration>,
        retries: Option<u32>,
    },
}

/// A soft and a hard limit, where -1 means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    pub soft: i64,
    pub hard: i64,
}

/// A log driver and its options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logging {
    pub driver: Option<String>,
    pub options: BTreeMap<String, String>,
}

/// A host device passed through to the container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    pub host: String,
    pub container: String,
    /// A subset of `rwm` (read, write, mknod).
    pub permissions: String,
}

/// A request for GPUs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GpuRequest {
    pub driver: Option<String>,
    /// The number of GPUs, where -1 means all.
    pub count: Option<i64>,
    pub device_ids: Vec<String>,
    pub capabilities: Vec<String>,
    pub options: BTreeMap<String, String>,
}

/// A command that runs in the container after it starts or before it stops.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    pub command: Vec<String>,
    pub user: Option<String>,
    pub privileged: bool,
    pub working_dir: Option<String>,
    pub environment: BTreeMap<String, String>,
}

/// Omits the environment, which may contain secrets.
impl fmt::Debug for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hook")
            .field("privileged", &self.privileged)
            .finish_non_exhaustive()
    }
}

impl ContainerSpec {
    /// Returns the labels from the compose file that may reach an engine.
    pub fn declared_labels(&self) -> BTreeMap<String, String> {
        without_reserved(&self.labels)
    }
}
