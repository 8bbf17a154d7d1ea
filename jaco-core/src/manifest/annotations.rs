//! Facts about an apply that travel in its bundle, next to the manifests.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::short_id;

/// The input that an apply changes, if it keeps the scales and stops of the running release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReleaseEdit {
    Variables,
    /// An image has another name or digest.
    Image,
    /// A git source has new files.
    Commit,
}

/// The commit that the files of a revision came from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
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
        }
    }

    /// Compares the IDs, either of which may be abbreviated.
    pub(crate) fn has_same_id(&self, other: &Self) -> bool {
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
