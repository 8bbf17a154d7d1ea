//! Recovery of a single member after the majority is permanently lost. See
//! `docs/operations/recovery.md`.
//!
//! Invariant (`tests/cluster/recover_props.rs`): the survivor is the only member, the lost members
//! cannot return with their certificates, and every deployment keeps its revision.

use crate::cluster::command::Command;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{MemberId, NodeName};
use crate::time::Timestamp;

/// The summary that an operator confirms before the survivor continues alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the surviving node.
    pub node: NodeName,
    /// The last log index that the survivor has applied.
    pub last_index: u64,
    /// The members to remove, with the `host:port` of their APIs.
    pub lost: Vec<(NodeName, String)>,
}

impl Recovery {
    /// Describes what is lost if `member` continues alone from this state.
    ///
    /// # Errors
    ///
    /// `cluster_uninitialized` if the state has no cluster, `node_not_found` if `member` is not in
    /// it, `validation_failed` if there is no other member.
    pub fn of(state: &ClusterState, member: MemberId) -> Result<Self, Error> {
        let cluster = state.cluster.as_ref().ok_or_else(|| {
            let message = "this node is not part of a cluster yet";
            Error::new(ErrorCode::ClusterUninitialized, message)
        })?;
        let survivor = state.member(member).ok_or_else(|| {
            let message = "this node is not a member of the cluster in its own copy of the state";
            Error::new(ErrorCode::NodeNotFound, message).with("members", state.member_names())
        })?;
        let others = state.nodes.values();
        let others = others.filter(|node| node.member != member);
        let lost: Vec<_> = others
            .map(|node| (node.name.clone(), node.api_address.clone()))
            .collect();
        if lost.is_empty() {
            let message = "this node is the only member: there is nothing to recover from";
            return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "members"));
        }
        Ok(Self {
            cluster: cluster.name.clone(),
            node: survivor.name.clone(),
            last_index: state.index,
            lost,
        })
    }

    /// Checks the operator's confirmation, which must repeat the last index.
    ///
    /// # Errors
    ///
    /// `validation_failed` for any other answer.
    pub fn confirm(&self, answer: &str) -> Result<(), Error> {
        if answer.trim().parse() == Ok(self.last_index) {
            return Ok(());
        }
        let message = "not confirmed: the answer does not match the index shown";
        Err(Error::new(ErrorCode::ValidationFailed, message)
            .with("field", "confirmation")
            .with("expected", self.last_index))
    }

    /// Returns the commands that remove all other members.
    pub fn commands(&self) -> Vec<Command> {
        let remove = |(node, _): &(NodeName, String)| Command::NodeRemove {
            node: node.clone(),
            force: true,
            is_compromised: false,
        };
        self.lost.iter().map(remove).collect()
    }
}

/// Prepares a survivor's state for the [commands](Recovery::commands) of its recovery.
///
/// It begins an epoch, and drops the standby copies of the other members. The removal of one would
/// otherwise promote a copy on the next.
pub fn prepare(state: &mut ClusterState, survivor: &NodeName, at: Timestamp) {
    state.begin_epoch(at);

    for (name, mut records) in state.volume_copies.records.clone() {
        for record in records.values_mut() {
            record.standby.take_if(|copy| copy.node != *survivor);
        }
        state.volume_copies.records.insert(name, records);
    }
}
