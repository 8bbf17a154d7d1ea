use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, Revision};
use super::state::ClusterState;
use super::volumes::unnamed;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::DeploymentName;
use crate::v3::time::Timestamp;

const KEPT_FOR: Duration = Duration::from_secs(7 * 86_400);

#[derive(Serialize, Deserialize)]
pub(crate) struct DeletionRecord {
    pub(crate) at: Timestamp,
    pub(crate) blobs: BTreeSet<String>,
    pub(crate) images: BTreeSet<String>,
    pub(crate) unnamed_volumes: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct DeletedHistory(pub(crate) Arc<Deployment>);

impl DeletionRecord {
    pub(crate) fn has_expired(&self, now: Timestamp) -> bool {
        now.since(self.at) >= KEPT_FOR
    }
}

impl ClusterState {
    pub(crate) fn deleted(&self, name: &DeploymentName) -> Result<Arc<Deployment>, Error> {
        let record = self
            .record::<DeletionRecord>(name.as_str())
            .filter(|record| !record.has_expired(self.clock));

        let advice = match self.deployments.get(name) {
            Some(new) if record.is_some() && !new.has_ever_served() => {
                format!("run `jaco delete {name} --wait` first, which keeps the earlier releases")
            }
            Some(deployment) if deployment.deleting => return Ok(Arc::clone(deployment)),
            Some(_) => format!("see `jaco history {name}`"),
            None => {
                let message = format!("no deployment \"{name:.80}\" was deleted in the last week");
                return record
                    .and_then(|_| Some(self.record::<DeletedHistory>(name.as_str())?.0))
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
    pub(crate) fn revision_to_undelete(&self) -> &Arc<Revision> {
        self.ran_whole
            .or_else(|| self.served_releases().into_values().next_back())
            .filter(|_| !self.release().has_served())
            .and_then(|healthy| self.revisions.get(&healthy))
            .unwrap_or(self.revision())
    }
}

pub(crate) fn unnamed_volumes(state: &ClusterState, deployment: &Deployment) -> BTreeSet<String> {
    let Some(volumes) = state.volumes.get(&deployment.name) else {
        return BTreeSet::new();
    };

    deployment
        .spec()
        .services
        .iter()
        .flat_map(|(name, service)| unnamed(volumes, name, service))
        .map(str::to_owned)
        .collect()
}
