//! Finds the git source of a deployment.

use crate::cluster::sources::SourceRecord;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::DeploymentName;

impl SourceRecord {
    pub(crate) fn find(state: &ClusterState, name: &DeploymentName) -> Result<Self, Error> {
        state.sources.get(name).cloned().ok_or_else(|| {
            Error::invalid(
                "source",
                format!("\"{name:.80}\" has no source; see `jaco source list`"),
            )
        })
    }
}
