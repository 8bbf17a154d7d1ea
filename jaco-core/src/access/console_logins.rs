//! Authenticates the links and sessions of the shared console.

use std::time::Duration;

use crate::cluster::console_logins::ConsoleLogin;
use crate::cluster::state::ClusterState;
use crate::cluster::token::OperatorToken;
use crate::error::{Error, ErrorCode};
use crate::id::IdentityKind;
use crate::time::Timestamp;

/// The time within which a link must be opened.
pub const LINK_TTL: Duration = Duration::from_secs(15 * 60);
/// The lifetime of a session.
pub const SESSION_TTL: Duration = Duration::from_secs(12 * 3_600);

impl ConsoleLogin {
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
