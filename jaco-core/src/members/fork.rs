//! Members whose histories have diverged. See `docs/adr/0052-lineage.md`.
//!
//! A node that finds a fork records it on its disk, leaves consensus and stops its containers with
//! data. It deletes nothing, and only an operator ends the fork.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::node::{Node, NodeCondition};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::NodeName;
use crate::time::Timestamp;

/// The time for which a restarted only voter waits until the other members have compared its log.
pub const WITNESS_TIMEOUT: Duration = Duration::from_secs(3);

/// The evidence that another member, which each variant names, has a different history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterFork {
    /// That member has removed this node, as `jaco cluster recover` does.
    ReplacedBy(NodeName),
    /// This node is the only voter, and lacks entries that the other member has applied.
    Behind(NodeName),
    /// That leader lacks entries that this node has applied.
    AheadOf(NodeName),
}

impl ClusterFork {
    /// Returns the fork that a member proves by rejecting this node's certificate. While a leaked
    /// CA is replaced, a member that is behind also rejects the nodes that have joined since.
    pub fn after_rejection(state: &ClusterState, member: &NodeName) -> Option<Self> {
        (!state.trusts_leaked_ca()).then(|| Self::ReplacedBy(member.clone()))
    }

    /// Describes the fork and its effect on this node.
    pub fn problem(&self) -> String {
        let cause = match self {
            Self::ReplacedBy(other) => format!("{other} has continued without this node"),
            Self::Behind(other) => {
                format!(
                    "this node has started from an old disk, and lacks changes that {other} has"
                )
            }
            Self::AheadOf(other) => {
                format!("after a start from an old disk, {other} lacks changes that this node has")
            }
        };

        format!(
            "the cluster has forked: {cause}, so this node accepts no changes and has stopped its \
             containers with data"
        )
    }

    /// Returns the commands that choose a side.
    pub fn advice(&self) -> String {
        let (Self::ReplacedBy(other) | Self::Behind(other) | Self::AheadOf(other)) = self;

        format!(
            "to keep the side of {other}, run `jaco cluster leave` here, which keeps the volumes; \
             to keep this side, shut the other down, and run `jaco cluster recover` here"
        )
    }

    /// Returns the error for a call that needs the current state.
    pub fn refusal(&self) -> Error {
        let message = format!("{}; {}", self.problem(), self.advice());

        Error::new(ErrorCode::QuorumLost, message).with("forked", true)
    }
}

/// Returns the members that may have continued without `node`.
pub fn suspects<'a>(
    state: &'a ClusterState,
    node: &NodeName,
    is_current: bool,
) -> Vec<&'a Arc<Node>> {
    state
        .nodes
        .values()
        .filter(|other| other.name != *node)
        .filter(|other| !is_current || other.condition == NodeCondition::Unreachable)
        .collect()
}

/// Returns the number of terms that an only voter skips at its start, one for each second since
/// its last entry. From an old disk, it would otherwise repeat a term, and write other entries with
/// the same IDs.
pub fn skipped_terms(last_entry_at: Timestamp, now: Timestamp) -> u64 {
    now.since(last_entry_at).as_secs()
}
