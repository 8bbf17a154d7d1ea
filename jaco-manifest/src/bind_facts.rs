//! The facts about relative binds and their origin that travel in a bundle, next to the files.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::values::id::{NodeName, ServiceName};

/// The folder in which `jaco move-out` puts volumes. Binds below it are data by default.
pub const MOVED_VOLUMES: &str = "./jaco-volumes/";

/// The owner and the permission bits of a file or a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAccess {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

impl FileAccess {
    /// Creates the access from a user and group ID, and permission bits.
    pub fn new((uid, gid): (u32, u32), mode: u32) -> Self {
        Self { uid, gid, mode }
    }

    /// Returns the user and group ID.
    pub fn owner(self) -> (u32, u32) {
        (self.uid, self.gid)
    }
}

/// That of a folder which Docker creates.
impl Default for FileAccess {
    fn default() -> Self {
        Self::new((0, 0), 0o755)
    }
}

/// The owners, links and times in a bind on the client's machine. They differ between checkouts, so
/// they are not in the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindOwners {
    pub root: FileAccess,
    /// True if a folder that was not listed has more than placeholders, or cannot be read.
    pub has_files: bool,
    /// The folders below the root, also empty ones.
    pub folders: BTreeMap<String, FileAccess>,
    /// The user and group of each file that does not have those of the root.
    pub files: BTreeMap<String, (u32, u32)>,
    /// The target of each symbolic link that stays in the bind. The spec has copies in its place.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<String, String>,
    /// The time of each file's last change, in seconds since 1970. A folder that was not listed
    /// has only its newest files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub times: BTreeMap<String, u64>,
    /// The other binds that contain this one or equal it, although their paths do not show that.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub leads_into: BTreeSet<String>,
}

/// Returns true for a file that exists only because Git cannot track empty folders.
pub fn is_placeholder(name: &str) -> bool {
    matches!(name, ".gitkeep" | ".keep" | ".gitignore")
}

/// The user and group of files and folders, by their paths in a bind.
pub type FileOwners = BTreeMap<String, (u32, u32)>;

/// The owners of each bind, by its path.
pub(crate) type OwnersByBind = BTreeMap<String, BindOwners>;

/// The path of each bind that a node puts into a volume, by service and by the target of its mount.
pub type LastingBinds = BTreeMap<ServiceName, BTreeMap<String, String>>;

/// The part of a deployment's identity that it takes over from docker compose.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComposeOrigin {
    /// The host names that Docker had generated.
    pub hostnames: BTreeMap<ServiceName, String>,
    /// Those of the further containers of each service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub siblings: BTreeMap<ServiceName, Vec<String>>,
    /// The `name` of each copied volume, by its key. The original keeps that name in Docker.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volume_names: BTreeMap<String, String>,
    /// The absolute path or the Docker volume from which each bind or volume was copied.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub originals: BTreeMap<String, String>,
    /// The old host of each service that needs it, although it has no data there.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<ServiceName, NodeName>,
    /// The services without a restart policy that had exited while the rest of their stack ran.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub exited: BTreeSet<ServiceName>,
    /// The owner and mode of each private or executable secret and config, by its `file`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub file_access: BTreeMap<String, FileAccess>,
    /// The node with its paths of the host and external volumes.
    pub node: Option<NodeName>,
}

impl ComposeOrigin {
    /// Adds the services and volumes of a later move.
    pub fn extend(&mut self, later: Self) {
        self.hostnames.extend(later.hostnames);
        self.siblings.extend(later.siblings);
        self.volume_names.extend(later.volume_names);
        self.originals.extend(later.originals);
        self.hosts.extend(later.hosts);
        self.exited.extend(later.exited);
        self.file_access.extend(later.file_access);
        self.node = later.node;
    }
}

/// Returns true for a host name that Docker has made of a container's ID.
pub fn is_generated_hostname(name: &str) -> bool {
    name.len() == 12 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}
