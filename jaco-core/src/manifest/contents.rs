//! Where the bytes of secrets, configs and small bind trees come from.
//!
//! On the client they are read from the project ([`super::resolve`]) and remembered; in the
//! daemon they are what the bundle carries ([`super::bundle`]). Decoding sees no difference,
//! which is why both sides arrive at the same spec.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::spec::Content;
use crate::ports::FileError;

/// What may be asked for while a compose document is decoded. Errors are reasons, to be put
/// behind the path of the key that asked.
pub(crate) trait ContentSource {
    /// The content of a file, by its path relative to the compose file.
    fn file(&self, path: &str) -> Result<String, ContentError>;
    /// The content of an `environment:` source.
    fn variable(&self, name: &str) -> Result<String, ContentError>;
    /// The content of text in the document itself.
    fn inline(&self, text: &str) -> String;
    /// The files of a relative bind; `None` when it is a volume.
    fn bind(&self, path: &str, read_only: bool) -> Result<Option<Vec<CarriedFile>>, ContentError>;
    /// Checks if `binds` in `jaco.yaml` has an absolute bind treated as a relative one.
    fn replaces_host_path(&self, path: &str) -> bool;
    /// Everything that was asked for, by content hash.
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
    #[error("{path:?} leaves its directory")]
    Escapes { path: String },
    #[error("it is not one file")]
    NotOneFile,
    #[error("the files of the deployment are over the limit of {limit} MiB")]
    DeploymentTooLarge { limit: usize },
    #[error("it holds {bytes} bytes, over the limit of {limit} MiB")]
    TooLarge { bytes: u64, limit: u64 },
    #[error("it holds {files} files, over the limit of {limit}")]
    TooManyFiles { files: usize, limit: usize },
    #[error("files of your home directory are not sent by default")]
    InHome,
    #[error("it holds more than text")]
    NotText,
    #[error("a compose file from standard input has no base directory")]
    NoBaseDirectory,
    #[error("{path}: {error}")]
    Read { path: String, error: FileError },
    #[error("{path:?} is a directory, not a file")]
    IsDirectory { path: String },
    #[error("environment variable {name:?} is not set{hint}")]
    VariableNotSet { name: String, hint: String },
    #[error("a file cannot be data, but its folder can")]
    FileAsData,
    #[error(transparent)]
    List(#[from] FileError),
    #[error("{reason}; {advice}")]
    UndecidedBind { reason: Box<Self>, advice: String },
}

/// What a relative bind of the compose file is on a node, which has no project directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BindKind {
    /// Files that travel along. A container that may write has a copy of its own.
    Config,
    /// A managed volume.
    Data,
}

/// One file that travels with a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CarriedFile {
    /// Relative to the mounted path; empty when the path is the file.
    pub path: String,
    /// Permission bits on the operator's machine.
    pub mode: u32,
    /// Key into the contents: hex SHA-256.
    pub content: String,
}
