//! Finds what `jaco undelete` would bring back.

use std::sync::Arc;

use crate::cluster::deployment::{Deployment, Revision};
use crate::cluster::state::ClusterState;

use crate::error::{Error, ErrorCode};
use crate::id::DeploymentName;

impl ClusterState {
    /// Returns a deployment that is being deleted, or was in the last week.
    pub(crate) fn deleted(&self, name: &DeploymentName) -> Result<Arc<Deployment>, Error> {
        let record = self
            .deleted
            .get(name)
            .filter(|record| !record.has_expired(self.clock));

        let advice = match self.deployments.get(name) {
            Some(new) if record.is_some() && !new.has_ever_served() => {
                format!("run `jaco delete {name}` first, which keeps the earlier releases")
            }
            Some(deployment) if deployment.deleting => return Ok(Arc::clone(deployment)),
            Some(_) => format!("see `jaco history {name}`"),
            None => {
                let message = format!("no deployment \"{name:.80}\" was deleted in the last week");
                return record
                    .map(|record| Arc::clone(&record.deployment))
                    .ok_or_else(|| Error::new(ErrorCode::DeploymentNotFound, message));
            }
        };
        Err(Error::invalid(
            "deployment",
            format!("{name} exists; {advice}"),
        ))
    }
}

impl Deployment {
    /// Returns the revision to bring back. An update that was still on trial is left out.
    pub(crate) fn revision_to_undelete(&self) -> &Arc<Revision> {
        self.ran_whole
            .or_else(|| self.served_releases().into_values().next_back())
            .filter(|_| !self.release().has_served())
            .and_then(|healthy| self.revisions.get(&healthy))
            .unwrap_or(self.revision())
    }
}
