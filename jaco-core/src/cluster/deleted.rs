//! The deployments that `jaco undelete` can bring back.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, Revision};
use super::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::DeploymentName;
use crate::time::Timestamp;

const KEPT_FOR: Duration = Duration::from_secs(7 * 86_400);

/// The part that nodes read often, to keep what the revisions refer to.
#[derive(Serialize, Deserialize)]
pub(crate) struct DeletionRecord {
    pub(crate) at: Timestamp,
    pub(crate) blobs: BTreeSet<String>,
    /// The images that no registry has.
    pub(crate) images: BTreeSet<String>,
}

/// The deployment with its lasting revisions.
#[derive(Serialize, Deserialize)]
pub(crate) struct DeletedHistory(pub(crate) Arc<Deployment>);

impl DeletionRecord {
    pub(crate) fn has_expired(&self, now: Timestamp) -> bool {
        now.since(self.at) >= KEPT_FOR
    }
}

impl ClusterState {
    /// Returns a deployment that is being deleted, or was in the last week.
    pub(crate) fn deleted(&self, name: &DeploymentName) -> Result<Arc<Deployment>, Error> {
        match self.deployments.get(name) {
            Some(deployment) if deployment.deleting => Ok(Arc::clone(deployment)),
            Some(_) => Err(Error::invalid(
                "deployment",
                format!("{name} exists; see `jaco history {name}`"),
            )),
            None => self
                .record::<DeletionRecord>(name.as_str())
                .filter(|record| !record.has_expired(self.clock))
                .and_then(|_| Some(self.record::<DeletedHistory>(name.as_str())?.0))
                .ok_or_else(|| {
                    let message =
                        format!("no deployment \"{name:.80}\" was deleted in the last week");
                    Error::new(ErrorCode::DeploymentNotFound, message)
                }),
        }
    }
}

impl Deployment {
    /// Returns the revision to bring back. An update that was still on trial is left out.
    pub(crate) fn revision_to_undelete(&self) -> &Arc<Revision> {
        self.ran_whole
            .filter(|_| !self.release().has_served())
            .and_then(|healthy| self.revisions.get(&healthy))
            .unwrap_or(self.revision())
    }
}
