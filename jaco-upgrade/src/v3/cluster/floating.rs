use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use crate::v3::id::NodeName;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FloatingOffer {
    Ready,
    Leaving,
    Unfit(String),
    Failed { turn: u64, reason: String },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FloatingStep {
    Offer(Option<FloatingOffer>),
    Assign { turn: u64, holder: Option<NodeName> },
    Announced { turn: u64 },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FloatingRecord {
    pub(crate) offers: BTreeMap<NodeName, FloatingOffer>,
    pub(crate) holder: Option<NodeName>,
    pub(crate) turn: u64,
    pub(crate) announced: Option<(NodeName, u64)>,
}

impl FloatingRecord {
    pub(crate) fn of(state: &ClusterState, address: IpAddr) -> Self {
        let record: Self = state.record(&address.to_string()).unwrap_or_default();
        record.among_members(state)
    }

    fn among_members(mut self, state: &ClusterState) -> Self {
        self.offers.retain(|node, _| state.nodes.contains_key(node));
        self
    }

    pub(crate) fn is_holder(&self, node: &NodeName) -> bool {
        self.holder.as_ref() == Some(node)
    }
}
