//! Handles consensus messages from a key that the CA has signed but the local state does not list.
//!
//! The sender may be a leader that joined while this member was offline. It may also be a removed
//! node, which had the CA's key and can sign a new certificate for itself.

use crate::cluster::state::{CertificateStatus, ClusterState};
use crate::id::MemberId;

/// The response to an unknown key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnknownKey {
    /// Reject its messages without asking other members.
    Refuse,
    /// Accept its consensus messages.
    Accept,
    /// Reject its messages until a member at one of these addresses vouches for it.
    Ask(Vec<String>),
}

/// Decides how the member `me` responds to an unknown key.
pub fn unknown_key(state: &ClusterState, me: MemberId, hears_leader: bool) -> UnknownKey {
    if hears_leader {
        return UnknownKey::Refuse;
    }
    // Until a node is removed, only members have the CA's key. A node that has not replayed the log
    // up to its own join may list members that were removed long ago.
    if state.revoked_serials.is_empty() || me >= state.next_member {
        return UnknownKey::Accept;
    }
    let others = state.nodes.values().filter(|node| node.member != me);
    UnknownKey::Ask(others.map(|node| node.cluster_address.clone()).collect())
}

/// Returns true if a member with this state vouches for a certificate.
pub fn vouches(state: &ClusterState, key_hash: &str, serial: &str) -> bool {
    matches!(
        state.certificate_status(key_hash, serial),
        CertificateStatus::Member(_)
    )
}
