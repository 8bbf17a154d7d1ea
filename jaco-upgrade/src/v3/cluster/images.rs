use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::node_findings::LackingImages;
use super::state::ClusterState;
use crate::v3::id::NodeName;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct ImageGaps(pub(crate) BTreeMap<NodeName, BTreeMap<String, String>>);

pub fn reported_lacking(state: &ClusterState, node: &NodeName) -> LackingImages {
    state
        .records::<ImageGaps>()
        .into_iter()
        .filter_map(|(deployment, mut gaps)| Some((deployment.into(), gaps.0.remove(node)?)))
        .collect()
}
