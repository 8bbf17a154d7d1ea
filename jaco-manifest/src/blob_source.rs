//! The source of the bytes of secrets, configs and small bind trees.
//!
//! The client reads them from the project ([`mod@super::resolve`]) and records them, and the daemon
//! reads them from the bundle ([`super::bundle`]). The decoder is the same on both sides, so both
//! produce the same spec.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::data_volumes::KnownVolumes;
use super::spec::{Content, FileEntry, PackedTree, TreeShape};
use crate::project_files::FileError;

/// Supplies blobs while a compose document is decoded. The caller prefixes errors with the path of
/// the key.
pub(crate) trait ContentSource {
    /// Returns the content hash of a file, by its path relative to the compose file.
    fn file(&self, path: &str) -> Result<String, ContentError>;
    /// Returns the content hash of an `environment:` source.
    fn variable(&self, name: &str) -> Result<String, ContentError>;
    /// Returns the content hash of text that is inline in the document.
    fn inline(&self, text: &str) -> String;
    /// Returns the files of a relative bind, or `None` if it is a volume.
    fn bind(&self, path: &str, read_only: bool) -> Result<Option<Vec<CarriedFile>>, ContentError>;
    /// Returns the empty folders and the links of a bind after [`Self::bind`]. A copy that can
    /// become data has none, since it takes them from the bundle's facts, with their owners.
    fn shape(&self, path: &str, read_only: bool) -> TreeShape;
    /// Returns true if `binds` in `jaco.yaml` overrides this absolute bind, which is then treated
    /// as a relative one.
    fn replaces_host_path(&self, path: &str) -> bool;
    /// Returns the kinds of the binds that were requested, by path.
    fn binds(&self) -> BTreeMap<String, BoundAs>;
    /// Returns the facts about the deployment's existing volumes.
    fn known_volumes(&self) -> KnownVolumes;
    /// Returns all blobs that were requested, by content hash.
    fn taken(&self) -> BTreeMap<String, Content>;
}

/// The reason why a secret, config or bind cannot be read.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ContentError {
    #[error("{path:?} is not in the bundle")]
    FileNotBundled { path: String },
    #[error("variable {name:?} is not in the bundle")]
    VariableNotBundled { name: String },
    #[error("its content is not in the bundle")]
    BlobNotBundled,
    #[error("{path:?} escapes its directory")]
    Escapes { path: String },
    #[error("{path:?} is not packed as this version expects")]
    BadlyPacked { path: String },
    #[error("expected a single file")]
    NotOneFile,
    #[error("the files of the deployment exceed the limit of {limit} MiB")]
    DeploymentTooLarge { limit: usize },
    #[error("the large binds of the deployment exceed the limit of {limit} MiB together")]
    BindsTooLarge { limit: u64 },
    #[error("it contains {bytes} bytes, over the limit of {limit} MiB")]
    TooLarge { bytes: u64, limit: u64 },
    #[error("it contains {files} files, over the limit of {limit}")]
    TooManyFiles { files: usize, limit: usize },
    #[error("files in your home directory are not sent by default")]
    InHome,

    #[error("a compose file from standard input has no base directory")]
    NoBaseDirectory,
    #[error("{path}: {error}")]
    Read { path: String, error: FileError },
    #[error("{path:?} is a directory, not a file")]
    IsDirectory { path: String },
    #[error("environment variable {name:?} is not set{hint}")]
    VariableNotSet { name: String, hint: String },
    #[error("only a folder can be data, not a file")]
    FileAsData,
    #[error(transparent)]
    List(#[from] FileError),
    #[error("{reason}; {advice}")]
    UndecidedBind { reason: Box<Self>, advice: String },
}

/// The form that a relative bind takes on a node, which has no project directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BindKind {
    /// Files bundled with the deployment. If they are writable, they fill a volume, unless
    /// `jaco.yaml` has chosen this kind: each container then gets its own copy.
    Config,
    /// A volume without files from the project.
    Data,
}

/// The kind of a relative bind, and how it was determined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundAs {
    pub kind: BindKind,
    /// True if set in `jaco.yaml`, false if it follows from whether the path has files.
    pub is_chosen: bool,
}

/// A file bundled with a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CarriedFile {
    /// The path relative to the mounted path, or empty if that is the file itself.
    pub path: String,
    /// Permission bits on the operator's machine.
    pub mode: u32,
    /// The hex SHA-256 of the file's blob.
    pub content: String,
    /// Set if this entry stands for an entire bind. `content` is then its ID, and not a blob.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packed: Option<PackedTree>,
}

/// The files of a bind belong to root.
impl From<CarriedFile> for FileEntry {
    fn from(file: CarriedFile) -> Self {
        Self {
            shared: None,
            path: file.path,
            content: file.content,
            mode: file.mode,
            uid: 0,
            gid: 0,
            packed: file.packed,
        }
    }
}
