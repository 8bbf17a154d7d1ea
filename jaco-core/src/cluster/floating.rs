//! The record of a floating address: the offers of the nodes, and its holder.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::NodeName;

/// The ability of a node to hold an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FloatingOffer {
    Ready,
    /// Its daemon is stopping, or has stopped.
    Leaving,
    /// Its host cannot have the address, for this reason.
    Unfit(String),
    /// Its last attempt has failed. It is tried again if no other node is ready.
    Failed {
        turn: u64,
        reason: String,
    },
}

/// A change to the record of an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FloatingStep {
    /// Replaces or withdraws the offer of the reporting node.
    Offer(Option<FloatingOffer>),
    /// Ends `turn`, unless it has already ended.
    Assign { turn: u64, holder: Option<NodeName> },
    /// Records that clients are now sent to the holder of `turn`.
    Announced { turn: u64 },
}

/// The state of one address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FloatingRecord {
    pub(crate) offers: BTreeMap<NodeName, FloatingOffer>,
    pub(crate) holder: Option<NodeName>,
    pub(crate) turn: u64,
    /// The node and the turn of the last announcement.
    pub(crate) announced: Option<(NodeName, u64)>,
}

impl FloatingRecord {
    pub(crate) fn is_holder(&self, node: &NodeName) -> bool {
        self.holder.as_ref() == Some(node)
    }

    /// Returns true if the holder has announced the address.
    pub(crate) fn is_settled(&self) -> bool {
        self.announced.iter().any(|(_, turn)| *turn == self.turn)
    }

    /// Returns true for the holder, and for its predecessor until the holder has taken over.
    pub(crate) fn belongs_on(&self, node: &NodeName) -> bool {
        let gets_clients = self.announced.iter().any(|(last, _)| last == node);

        self.offers.contains_key(node)
            && (self.is_holder(node) || gets_clients && self.holder.is_some())
    }
}
