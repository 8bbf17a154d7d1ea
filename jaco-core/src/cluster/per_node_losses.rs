//! The record of volumes that are missing on one node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::NodeName;

/// The nodes on which each volume of a deployment is missing, with the log index of its last use.
///
/// Whatever removes or fills the volume changes that index in the state, and so ends the loss.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PerNodeLosses {
    pub(crate) volumes: BTreeMap<String, BTreeMap<NodeName, u64>>,
}
