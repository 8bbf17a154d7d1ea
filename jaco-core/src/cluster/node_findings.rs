//! The facts that a member reports in addition to its `NodeReport`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::floating::FloatingStep;
use crate::id::{DeploymentName, NodeName};
use crate::manifest::spec::Protocol;
use crate::time::Timestamp;

/// The reason why each image is missing, by its deployment and its name.
pub type LackingImages = BTreeMap<DeploymentName, BTreeMap<String, String>>;

/// The containers that can write to the originals of each deployment's data.
pub type OldWriters = BTreeMap<DeploymentName, BTreeSet<String>>;

/// A fact that a member reports about itself or its work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeFinding {
    /// Its API and its raft listener now have these addresses.
    Moved(String, String),
    /// It offers, assigns or has announced a floating address.
    Floating(IpAddr, FloatingStep),
    /// It cannot get these images, of which it should keep a copy.
    LacksImages(LackingImages),
    /// It has saved the state and the images to the store, or has failed to.
    SavedState(Result<(), String>),
    /// It has compared the state with those in the store.
    ComparedStore(Option<StoreConflict>),
    /// Programs on its host listen on these ports, which no deployment publishes.
    Listens(BTreeSet<(u16, Protocol)>),
    /// It cannot write to its data directory. Its next report withdraws this.
    DiskFull,
    /// These containers of its host can write to data that has moved in.
    OldWriters(OldWriters),
}

/// A saved state that contradicts the cluster's own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreConflict {
    /// It has commands that the cluster has forgotten.
    Ahead {
        epoch: String,
        saved_at: Timestamp,
        /// The deployments that only it has.
        deployments: BTreeSet<DeploymentName>,
    },
    /// A recovered or restored copy of the cluster runs on these nodes.
    Superseded(BTreeSet<NodeName>),
}
