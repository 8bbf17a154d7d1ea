//! Consensus messages from a key that the CA has signed and this copy of the state does not list.
//!
//! The sender may be a leader that joined while this member was offline. It may also be a removed
//! node, which had the CA's key and can sign a new certificate for itself.

use super::state::{CertificateStatus, ClusterState};
use crate::id::MemberId;

/// The response to an unknown key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnknownKey {
    /// Refuse its messages without asking other members.
    Refuse,
    /// Accept its consensus messages.
    Accept,
    /// Refuse its messages until a member at one of these addresses vouches for it.
    Ask(Vec<String>),
}

/// Decides how the member `me` responds to an unknown key.
pub fn unknown_key(state: &ClusterState, me: MemberId, hears_leader: bool) -> UnknownKey {
    if hears_leader {
        return UnknownKey::Refuse;
    }
    // Until a node is removed, only members have the CA's key. A node that has not replayed the log
    // up to its own join lists members that may be long gone.
    if state.revoked_serials.is_empty() || me >= state.next_member {
        return UnknownKey::Accept;
    }
    let others = state.nodes.values().filter(|node| node.member != me);
    UnknownKey::Ask(others.map(|node| node.cluster_address.clone()).collect())
}

/// Returns true if a member with this state vouches for a certificate.
pub fn vouches(state: &ClusterState, key_hash: &str, serial: &str) -> bool {
    matches!(
        state.standing(key_hash, serial),
        CertificateStatus::Member(_)
    )
}
