//! The contents of a store, and the outcome of a restore from it.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::backup::catalog::SavedState;
use crate::id::{DeploymentName, NodeName};
use crate::notice::Notice;
use crate::time::Timestamp;
use crate::volumes::store::SnapshotHistory;

/// The output of `jaco backup list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreListing {
    /// The epochs that have saved their state, the latest last.
    pub epochs: Vec<EpochRow>,
    /// The snapshots of each deployment's volumes.
    pub backups: BTreeMap<DeploymentName, SnapshotHistory>,
}

/// The saved states of one epoch. The contents are those of the newest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EpochRow {
    pub epoch: String,
    pub cluster: String,
    /// True if a recovered or restored cluster has continued from it.
    pub is_superseded: bool,
    /// The times of its states, oldest first.
    pub saved_at: Vec<Timestamp>,
    pub nodes: BTreeSet<NodeName>,
    pub deployments: BTreeSet<DeploymentName>,
    /// The references of the stored images.
    pub images: Vec<String>,
    /// The reason why each of the other running images is missing.
    pub missing_images: BTreeMap<String, String>,
}

impl StoreListing {
    /// Lists saved states, without any backups of volumes.
    pub fn of(states: &[SavedState]) -> Self {
        let mut sorted = Vec::from_iter(states);
        sorted.sort_by_key(|saved| (&saved.epoch, saved.meta.taken_at));

        let rows = sorted
            .chunk_by(|one, next| one.epoch == next.epoch)
            .filter_map(|own| {
                let newest = own.last()?;
                Some(EpochRow {
                    epoch: newest.epoch.clone(),
                    cluster: newest.meta.cluster.clone(),
                    is_superseded: states.iter().any(|other| newest.is_superseded_by(other)),
                    saved_at: own.iter().map(|saved| saved.meta.taken_at).collect(),
                    nodes: newest.nodes.clone(),
                    deployments: newest.deployments.clone(),
                    images: newest.images.keys().cloned().collect(),
                    missing_images: newest.missing_images.clone(),
                })
            });

        let mut epochs = Vec::from_iter(rows);
        epochs.sort_by_key(|row| row.saved_at.last().copied());
        Self {
            epochs,
            backups: BTreeMap::new(),
        }
    }
}

/// The output of `jaco backup restore-cluster` from a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterRestore {
    pub epoch: String,
    /// The time of the restored state.
    pub saved_at: Timestamp,
    pub is_drill: bool,
    pub deployments: BTreeMap<DeploymentName, RestoredDeployment>,
    pub notices: Vec<Notice>,
    /// The time until the last deployment served or failed. The client that waits fills it in.
    pub seconds: u64,
}

/// The outcome of a restore for one deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoredDeployment {
    /// The reason why it does not run.
    pub failure: Option<String>,
    /// The time of the data of each restored volume. The client that waits fills it in.
    pub data_at: BTreeMap<String, Timestamp>,
}

/// The output of `jaco cluster leave`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ForkLeft {
    pub node: NodeName,
}

impl From<NodeName> for ForkLeft {
    fn from(node: NodeName) -> Self {
        Self { node }
    }
}
