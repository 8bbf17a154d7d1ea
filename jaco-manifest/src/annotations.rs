//! Facts about an apply that travel in its bundle, next to the manifests.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bind_facts::{ComposeOrigin, LastingBinds, OwnersByBind};
use super::data_volumes::KnownVolumes;
use super::interpolate::OverriddenDefaults;
use super::variable_uses::{AbsentEnvFiles, ValueTemplate, VariableUses};
use crate::values::id::{ServiceName, short_id};
use crate::values::image_reference::Digest;

/// The facts about an apply. They never cause a new revision, because only specs are compared.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BundleFacts {
    /// The revision at which the deployment must be. 0 means that it does not exist.
    pub expected_revision: Option<u64>,
    /// The commit for `jaco history`.
    pub commit: Option<SourceCommit>,
    /// True if the apply may create a preview that was closed recently.
    pub reopens: bool,
    pub edit: Option<ReleaseEdit>,
    /// The only services that the apply may change, or none for all.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub named_services: BTreeSet<ServiceName>,
    /// The exact images that another deployment or cluster has run.
    pub promoted_images: BTreeMap<ServiceName, Digest>,
    /// The values to redact even if no service has them in its `environment`.
    pub secret_values: BTreeSet<String>,
    /// True if the client could not read the deployment's variables.
    pub has_placeholders: bool,
    pub variable_uses: Option<VariableUses>,
    /// The values that depend on variables, if the cluster is not one of their sources.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_templates: Option<Vec<ValueTemplate>>,
    pub absent_env_files: AbsentEnvFiles,
    /// The names of the compose files, apart from a usual one such as `compose.yaml`.
    pub compose_variants: BTreeSet<String>,
    /// The stored variables for which a service gets another value from `.env`.
    pub hidden_variables: BTreeSet<String>,
    pub defaults: OverriddenDefaults,
    /// True if `.env` was read only where `jaco.yaml` lists it.
    pub skips_unlisted_env_file: bool,
    pub bind_owners: OwnersByBind,
    pub lasting_binds: LastingBinds,
    pub known_volumes: KnownVolumes,
    /// What a new deployment takes over from docker compose.
    pub compose_origin: Option<ComposeOrigin>,
}

/// The input that an apply changes, if it keeps the scales and stops of the running release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReleaseEdit {
    Variables,
    /// An image has another name or digest.
    Image,
    /// A git source has new files.
    Commit,
}

/// The commit that the files of a revision came from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SourceCommit {
    pub id: String,
    /// True if tracked files of the project differed from the commit.
    pub dirty: bool,
    /// The URL of the remote `origin`, without credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository: Option<String>,
    /// The first line of the message, if a git source has applied the commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    /// The committer's date in seconds since 1970, if a client has applied the commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed_at: Option<u64>,
}

impl SourceCommit {
    /// Creates the record. Removes the user, password and query from the remote's URL.
    pub fn new(id: String, dirty: bool, remote: Option<&str>) -> Self {
        Self {
            id,
            dirty,
            repository: remote.map(without_credentials),
            subject: None,
            author: None,
            committed_at: None,
        }
    }

    /// Returns true if a git source has applied it. A client sends no subject.
    pub fn is_from_source(&self) -> bool {
        self.subject.is_some()
    }

    /// Compares the IDs, either of which may be abbreviated.
    pub fn has_same_id(&self, other: &Self) -> bool {
        self.id.starts_with(&other.id) || other.id.starts_with(&self.id)
    }
}

impl fmt::Display for SourceCommit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.dirty { "-dirty" } else { "" };
        write!(f, "{}{suffix}", short_id(&self.id))
    }
}

fn without_credentials(url: &str) -> String {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |start| start + 3));
    let location = rest.rsplit('@').next().unwrap_or_default();

    format!("{scheme}{}", location.split('?').next().unwrap_or_default())
}
