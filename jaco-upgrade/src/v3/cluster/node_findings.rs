use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::floating::FloatingStep;
use crate::v3::id::{DeploymentName, NodeName};
use crate::v3::manifest::spec::Protocol;
use crate::v3::time::Timestamp;

pub type LackingImages = BTreeMap<DeploymentName, BTreeMap<String, String>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeFinding {
    Moved(String, String),
    Floating(IpAddr, FloatingStep),
    LacksImages(LackingImages),
    SavedState(Result<(), String>),
    ComparedStore(Option<StoreConflict>),
    Listens(BTreeSet<(u16, Protocol)>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreConflict {
    Ahead {
        epoch: String,
        saved_at: Timestamp,
        deployments: BTreeSet<DeploymentName>,
    },
    Superseded(BTreeSet<NodeName>),
}
