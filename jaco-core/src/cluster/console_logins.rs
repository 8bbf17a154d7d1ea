//! The links and sessions of the shared console. Each is stored under the hash of its secret.
//!
//! A session has a token of its own, so that the audit log names the person. That token is derived
//! from the cookie and a salt that never leaves the nodes. The cookie is therefore useless for the
//! API, and allows only what the page offers.

use serde::{Deserialize, Serialize};

use super::rights::Rights;
use crate::id::Identity;
use crate::time::Timestamp;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ConsoleLogin {
    /// The hash of the token whose rights it has, or `None` for a node's socket.
    pub(crate) issuer: Option<String>,
    pub(crate) identity: Identity,
    pub(crate) rights: Rights,
    pub(crate) expires_at: Timestamp,
    /// `None` for a link that has not been opened.
    pub(crate) session: Option<ConsoleSession>,
}

/// The token that an opened link has become.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConsoleSession {
    pub(crate) salt: String,
    pub(crate) token_hash: String,
}

/// The reason for which a node opens a session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoginProof {
    /// The hash of a link.
    Link(String),
    /// The login server has named a person whose group has the rights of this token.
    SignOn { person: String, token: Identity },
}

impl ConsoleLogin {
    pub(crate) fn token_hash(&self) -> Option<&str> {
        Some(&self.session.as_ref()?.token_hash)
    }
}
