//! The links and sessions of the shared console. Each is stored under the hash of its secret.
//!
//! A session has a token of its own, so that the audit log names the person. That token is derived
//! from the cookie and a salt that never leaves the nodes. The cookie is therefore useless for the
//! API, and allows only what the page offers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use super::token::OperatorToken;
use crate::access::rights::Rights;
use crate::error::{Error, ErrorCode};
use crate::id::{Identity, IdentityKind};
use crate::time::Timestamp;

/// The time within which a link must be opened.
pub const LINK_TTL: Duration = Duration::from_secs(15 * 60);
/// The lifetime of a session.
pub const SESSION_TTL: Duration = Duration::from_secs(12 * 3_600);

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

    pub(crate) fn is_valid(&self, state: &ClusterState, now: Timestamp) -> bool {
        let own = self.session.iter().map(|session| &session.token_hash);
        let mut tokens = own.chain(&self.issuer);

        now.max(state.clock) < self.expires_at
            && tokens.all(|hash| state.authenticate(hash, now).is_ok())
    }
}

impl ClusterState {
    /// Returns the links that can still be opened.
    pub(crate) fn open_links(&self) -> impl Iterator<Item = &ConsoleLogin> {
        self.logins
            .values()
            .filter(|login| login.session.is_none() && login.is_valid(self, self.clock))
    }
}

/// Returns a token if it is active, and so is the token that its rights come from.
pub(crate) fn authenticate<'a>(
    state: &'a ClusterState,
    hash: &str,
    now: Timestamp,
) -> Result<&'a OperatorToken, Error> {
    let token = state.authenticate(hash, now)?;
    let IdentityKind::Session { issuer } = token.identity.kind() else {
        return Ok(token);
    };

    let login = state
        .logins
        .values()
        .find(|login| login.token_hash() == Some(hash));
    if issuer.kind() == IdentityKind::Direct
        && login.is_some_and(|login| login.is_valid(state, now))
    {
        return Ok(token);
    }

    let message = format!("this session has ended with the token \"{issuer}\"; sign in again");
    Err(Error::new(ErrorCode::TokenRevoked, message).with("name", &token.identity))
}
