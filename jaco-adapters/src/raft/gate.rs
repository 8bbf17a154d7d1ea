//! Authorizes calls between members. The connection's key must belong to a current member on every
//! call, so a removed member is locked out immediately. See `docs/operations/security.md`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use jaco_core::cluster::state::CertificateStatus;
use jaco_core::id::NodeName;
use jaco_core::members::vouching::{UnknownKey, unknown_key};
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;

use super::consensus::RaftShared;
use crate::transport::gate::Gate;
use crate::transport::incoming::Connection;

/// The authenticated member that made a call.
#[derive(Clone, Debug)]
pub(super) struct CallingMember(pub(super) NodeName);

/// Checks every request on the members' listener before it reaches a service.
#[derive(Clone)]
pub struct MemberGate {
    pub(super) shared: Arc<RaftShared>,
    /// Unknown keys that were accepted because the local state may be too stale to include their
    /// members.
    pub(super) newer: Arc<Mutex<BTreeSet<String>>>,
    /// Keys for which an inquiry to other members is in progress.
    pub(super) inquiring: Arc<Mutex<BTreeSet<String>>>,
}

/// Maximum number of concurrent inquiries about unknown keys.
const MAX_INQUIRIES: usize = 64;
/// Delay before another inquiry about a key that no member vouched for.
const INQUIRY_RETRY_AFTER: Duration = Duration::from_secs(1);

/// Calls that are allowed from members missing from the local state. Without them, the state could
/// never catch up.
const CONSENSUS: [&str; 5] = ["Append", "Vote", "PreVote", "TransferLeader", "Snapshot"];

impl MemberGate {
    /// Identifies the calling member. Returns `None` for an accepted member that is not in the
    /// local state yet.
    #[allow(clippy::result_large_err)] // the gate responds with `Status`
    fn member(&self, request: &Request<Body>) -> Result<Option<NodeName>, Status> {
        let refused = |why: &str| Err(Status::unauthenticated(why.to_owned()));
        let connection = request.extensions().get::<Connection>();
        let Some(shown) = connection.and_then(|it| it.certificate.as_ref()) else {
            return refused("this address requires a member certificate");
        };
        let key = &*shown.key_hash;
        let method = request.uri().path().rsplit('/').next().unwrap_or_default();
        let is_consensus = CONSENSUS.contains(&method);
        let standing = {
            let state = self.shared.state.borrow();
            match state.cluster.is_some() {
                true => state.certificate_status(key, &shown.serial),
                // No state has been replicated yet, but the handshake verified the CA.
                false if is_consensus => return Ok(None),
                false => return refused("this node has not received the member list yet"),
            }
        };
        let mut newer = self.newer.lock();
        match standing {
            CertificateStatus::Member(name) => {
                newer.remove(key);
                Ok(Some(name))
            }
            CertificateStatus::Removed => {
                newer.remove(key);
                refused("this certificate belongs to a removed member")
            }
            CertificateStatus::Unknown => {
                if is_consensus && (newer.contains(key) || self.accepts(key, &shown.serial)) {
                    newer.insert(key.to_owned());
                    return Ok(None);
                }
                refused("this certificate does not belong to a member")
            }
        }
    }

    /// Returns true if an unknown key can be accepted without a member vouching for it. Otherwise
    /// starts an inquiry if one is needed.
    fn accepts(&self, key: &str, serial: &str) -> bool {
        let shared = &self.shared;
        let response = unknown_key(&shared.state.borrow(), shared.me, shared.hears_leader());
        let UnknownKey::Ask(addresses) = response else {
            return response == UnknownKey::Accept;
        };
        let mut inquiring = self.inquiring.lock();
        if inquiring.len() < MAX_INQUIRIES && inquiring.insert(key.to_owned()) {
            // Inquire in the background, since it can outlast the sender's timeout. Raft resends
            // the message.
            tokio::spawn(
                self.clone()
                    .inquire(addresses, key.to_owned(), serial.to_owned()),
            );
        }
        false
    }

    async fn inquire(self, addresses: Vec<String>, key_hash: String, serial: String) {
        if super::vouching::any(&self.shared.peers, &addresses, &key_hash, &serial).await {
            self.newer.lock().insert(key_hash.clone());
        } else {
            tracing::warn!(
                subsystem = "raft",
                key_hash,
                "rejected a key that no member vouches for"
            );
            tokio::time::sleep(INQUIRY_RETRY_AFTER).await;
        }
        self.inquiring.lock().remove(&key_hash);
    }
}

impl Gate for MemberGate {
    async fn admit(&self, mut request: Request<Body>) -> Result<Request<Body>, Status> {
        if let Some(member) = self.member(&request)? {
            request.extensions_mut().insert(CallingMember(member));
        }
        Ok(request)
    }
}
