//! Who may call a member: on each call the key of the connection must belong to a present member
//! (spec 10, Between members), so that a removed one is locked out at once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use jaco_core::cluster::state::CertificateStatus;
use jaco_core::cluster::vouching::{UnknownKey, unknown_key};
use jaco_core::id::NodeName;
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;

use super::consensus::RaftShared;
use super::inquiries::{self, Inquiry};
use crate::transport::gate::Gate;
use crate::transport::incoming::Connection;

/// The member that calls.
#[derive(Clone, Debug)]
pub(super) struct CallingMember(pub(super) NodeName);

/// Checks every request on the members' listener before it reaches a service.
#[derive(Clone)]
pub struct MemberGate {
    pub(super) shared: Arc<RaftShared>,
    /// Keys of no known member that were accepted while there was no leader: this copy of the state
    /// was too old to know them.
    pub(super) newer: Arc<Mutex<BTreeSet<String>>>,
    /// Keys that other members are being asked about.
    pub(super) inquiring: Arc<Mutex<BTreeSet<String>>>,
}

/// Unknown keys that other members are asked about at once.
const MAX_INQUIRIES: usize = 64;
/// The pause before the next inquiry about a key that no member vouched for.
const INQUIRY_RETRY_AFTER: Duration = Duration::from_secs(1);

/// Calls allowed to members that this copy does not know yet: without them it would stay outdated.
const CONSENSUS: [&str; 5] = ["Append", "Vote", "PreVote", "TransferLeader", "Snapshot"];

impl MemberGate {
    /// Who calls; `None` for a member that this copy of the state does not know yet.
    #[allow(clippy::result_large_err)] // what the gate answers with
    fn member(&self, request: &Request<Body>) -> Result<Option<NodeName>, Status> {
        let refused = |why: &str| Err(Status::unauthenticated(why.to_owned()));
        let connection = request.extensions().get::<Connection>();
        let Some(shown) = connection.and_then(|it| it.certificate.as_ref()) else {
            return refused("a member's certificate is needed on this address");
        };
        let key = &*shown.key_hash;
        let method = request.uri().path().rsplit('/').next().unwrap_or_default();
        let is_consensus = CONSENSUS.contains(&method);
        let standing = {
            let state = self.shared.state.borrow();
            match state.cluster.is_some() {
                true => state.standing(key, &shown.serial),
                // Nothing has arrived yet; the handshake checked the CA.
                false if is_consensus => return Ok(None),
                false => return refused("this node does not know its members yet"),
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
                refused("this certificate belongs to a member that was removed")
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

    /// Returns true if an unknown key needs no member to vouch for it.
    fn accepts(&self, key: &str, serial: &str) -> bool {
        let shared = &self.shared;
        let response = unknown_key(&shared.state.borrow(), shared.me, shared.hears_leader());
        let UnknownKey::Ask(addresses) = response else {
            return response == UnknownKey::Accept;
        };
        let mut inquiring = self.inquiring.lock();
        if inquiring.len() < MAX_INQUIRIES && inquiring.insert(key.to_owned()) {
            // An inquiry can take longer than the sender waits; raft repeats the message.
            tokio::spawn(
                self.clone()
                    .inquire(addresses, key.to_owned(), serial.to_owned()),
            );
        }
        false
    }

    async fn inquire(self, addresses: Vec<String>, key_hash: String, serial: String) {
        let inquiry = Inquiry::IsMember {
            key_hash: &key_hash,
            serial: &serial,
        };
        if inquiries::any(&self.shared.peers, &addresses, inquiry).await {
            self.newer.lock().insert(key_hash.clone());
        } else {
            tracing::warn!(
                subsystem = "raft",
                key_hash,
                "refused a key that no member vouches for"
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
