//! The record of the generations of volumes. See `docs/adr/0052-lineage.md`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::NodeName;
use crate::time::Timestamp;

/// The lineage of a deployment's volumes, by their Docker names.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct GenerationRecord {
    /// The volumes whose latest loss was that of their recent writes.
    pub(crate) outdated: BTreeSet<String>,
    /// The generation that an operator has given up for each volume's older data.
    pub(crate) adopted: BTreeMap<String, Timestamp>,
    /// The node that has marked each volume. A disk from before that has no record of it.
    #[serde(default)]
    pub(crate) marked: BTreeMap<String, NodeName>,
    /// The snapshot that each volume was last restored from, and the time of that restore.
    #[serde(default)]
    pub(crate) restored: BTreeMap<String, (String, Timestamp)>,
}
