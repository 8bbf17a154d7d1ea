//! The history of a deployment with the commit of each revision.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::deployment::{self, History};
use crate::cluster::ClusterState;
use crate::error::Error;
use crate::id::DeploymentName;
use crate::manifest::annotations::SourceCommit;

/// The output of `jaco history`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CommitHistory {
    #[serde(flatten)]
    pub history: History,
    /// The commits by revision. A scale or rollback has the commit of the files that it uses.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub commits: BTreeMap<u64, SourceCommit>,
}

/// Returns the kept revisions of a deployment.
///
/// # Errors
///
/// `deployment_not_found`.
pub fn history(state: &ClusterState, name: &DeploymentName) -> Result<CommitHistory, Error> {
    let revisions = state.deployment(name)?.revisions.values();
    let commits =
        revisions.filter_map(|revision| Some((revision.number, revision.bundle.commit()?)));

    Ok(CommitHistory {
        history: deployment::history(state, name)?,
        commits: commits.collect(),
    })
}
