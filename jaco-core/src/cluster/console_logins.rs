//! The links and sessions of the shared console. Each is stored under the hash of its secret.
//!
//! A session has a token of its own, so that the audit log names the person. That token is derived
//! from the cookie and a salt that never leaves the nodes. The cookie is therefore useless for the
//! API, and allows only what the page offers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::extension_record::ExtensionRecord;
use super::state::ClusterState;
use crate::access::Rights;
use crate::id::Identity;
use crate::time::Timestamp;

/// The time within which a link must be opened.
pub const LINK_TTL: Duration = Duration::from_secs(15 * 60);
/// The lifetime of a session.
pub const SESSION_TTL: Duration = Duration::from_secs(12 * 3_600);

#[derive(Serialize, Deserialize)]
pub(crate) struct ConsoleLogin {
    /// The hash of the token whose rights it has, or `None` for a node's socket.
    pub(crate) issuer: Option<String>,
    pub(crate) identity: Identity,
    pub(crate) rights: Rights,
    pub(crate) expires_at: Timestamp,
    /// `None` for a link that has not been opened.
    pub(crate) session: Option<ConsoleSession>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ConsoleSession {
    pub(crate) salt: String,
    pub(crate) token_hash: String,
}

/// The reason for which a node opens a session.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LoginProof {
    /// The hash of a link.
    Link(String),
    /// The login server has named a person whose group has the rights of this token.
    SignOn { person: String, token: Identity },
}

impl ExtensionRecord for ConsoleLogin {
    const KIND: &'static str = "login";
}

impl ConsoleLogin {
    pub(crate) fn is_valid(&self, state: &ClusterState, now: Timestamp) -> bool {
        let own = self.session.iter().map(|session| &session.token_hash);
        let mut tokens = own.chain(&self.issuer);

        now.max(state.clock) < self.expires_at
            && tokens.all(|hash| state.authenticate(hash, now).is_ok())
    }
}
