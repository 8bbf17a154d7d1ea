//! Views of the images on the nodes.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::NodeName;
use crate::images::LocalImage;
use crate::time::Timestamp;

/// The output of `jaco image list`, or the images removed by `jaco image prune`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageList {
    /// The images, ordered by node.
    pub images: Vec<ImageRow>,
    /// The nodes that could not be queried, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub silent: BTreeMap<NodeName, String>,
}

/// The output of `jaco image push`: the outcome on each node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImagePush {
    pub image: String,
    pub nodes: BTreeMap<NodeName, PushOutcome>,
}

/// The outcome of pushing an image to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PushOutcome {
    Loaded,
    /// The node already had the image.
    Present,
    /// The node has this architecture, which differs from the image's.
    OtherPlatform(String),
    Failed(String),
}

/// An image on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageRow {
    /// The node that has the image.
    pub node: NodeName,
    /// The name that it was pulled as, or else any of its names.
    pub name: String,
    #[serde(flatten)]
    pub image: LocalImage,
    /// The time of last use. Tracked only for images that the cluster pulled, which are the only
    /// ones it removes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_used: Option<Timestamp>,
}
