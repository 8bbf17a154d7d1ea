use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use crate::v3::access::rights::Rights;
use crate::v3::id::Identity;
use crate::v3::time::Timestamp;

pub const LINK_TTL: Duration = Duration::from_secs(15 * 60);
pub const SESSION_TTL: Duration = Duration::from_secs(12 * 3_600);

#[derive(Serialize, Deserialize)]
pub(crate) struct ConsoleLogin {
    pub(crate) issuer: Option<String>,
    pub(crate) identity: Identity,
    pub(crate) rights: Rights,
    pub(crate) expires_at: Timestamp,
    pub(crate) session: Option<ConsoleSession>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ConsoleSession {
    pub(crate) salt: String,
    pub(crate) token_hash: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LoginProof {
    Link(String),
    SignOn { person: String, token: Identity },
}

impl ConsoleLogin {
    pub(crate) fn is_valid(&self, state: &ClusterState, now: Timestamp) -> bool {
        let own = self.session.iter().map(|session| &session.token_hash);
        let mut tokens = own.chain(&self.issuer);

        now.max(state.clock) < self.expires_at
            && tokens.all(|hash| state.authenticate(hash, now).is_ok())
    }
}

impl ClusterState {
    pub(crate) fn open_links(&self) -> impl Iterator<Item = ConsoleLogin> {
        self.records::<ConsoleLogin>()
            .into_iter()
            .map(|(_, login)| login)
            .filter(|login| login.session.is_none() && login.is_valid(self, self.clock))
    }
}
