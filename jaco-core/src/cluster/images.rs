//! The images that nodes have reported as missing.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::NodeName;

/// The images of a deployment that nodes should keep and cannot get, each with the reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ImageGaps(pub(crate) BTreeMap<NodeName, BTreeMap<String, String>>);
