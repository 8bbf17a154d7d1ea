//! Views of cluster secrets and configs, without their contents.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::history::History;
use crate::cluster::deployment::RevisionCause;
use crate::cluster::files::FileVersion;
use crate::cluster::queries::file_users::users;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Identity};
use crate::manifest::spec::FileKind;
use crate::time::Timestamp;

/// The output of `jaco secret list` and `jaco config list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileList {
    pub files: Vec<FileRow>,
}

/// A cluster secret or config and its versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileRow {
    pub name: String,
    /// The deployments that use it.
    pub deployments: Vec<DeploymentName>,
    /// The versions, oldest first.
    pub versions: Vec<VersionRow>,
}

/// A version of a cluster secret or config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VersionRow {
    pub version: u64,
    /// The size in bytes.
    pub size: u64,
    pub at: Timestamp,
    pub by: Identity,
}

/// Returns all cluster files of one kind, sorted by name.
pub fn list(state: &ClusterState, kind: FileKind) -> FileList {
    let version = |version: &FileVersion| VersionRow {
        version: version.version,
        size: version.size,
        at: version.at,
        by: version.by.clone(),
    };
    let files = state.files.values().filter(|file| file.kind == kind);
    let files = files.map(|file| FileRow {
        name: file.name.clone(),
        deployments: users(state, kind, &file.name),
        versions: file.versions.iter().map(version).collect(),
    });
    FileList {
        files: files.collect(),
    }
}

/// Returns the revision that has brought the newest version of a file, if the history has it.
pub fn renewed_in(history: &History, kind: FileKind, file: &FileRow) -> Option<u64> {
    let renewal = RevisionCause::NewFile {
        kind,
        name: file.name.clone(),
        version: file.versions.last()?.version,
    };

    let mut revisions = history.revisions.iter();
    Some(revisions.find(|row| row.cause == renewal)?.revision)
}
