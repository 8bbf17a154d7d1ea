use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::v3::access::rights::{Rights, Role};
use crate::v3::id::{DeploymentName, Identity, NodeName};
use crate::v3::time::Timestamp;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredToken")]
pub struct OperatorToken {
    pub identity: Identity,
    #[serde(flatten)]
    pub rights: Rights,
    pub issued_at: Timestamp,
    pub revoked_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}

impl OperatorToken {
    pub fn is_active(&self, now: Timestamp) -> bool {
        self.revoked_at.is_none() && self.expires_at.is_none_or(|end| now < end)
    }

    pub fn ended_at(&self, now: Timestamp) -> Option<Timestamp> {
        self.revoked_at
            .or(self.expires_at.filter(|end| *end <= now))
    }
}

#[derive(Deserialize)]
struct StoredToken {
    identity: Identity,
    role: Option<Role>,
    deployments: Option<BTreeSet<DeploymentName>>,
    #[serde(default)]
    allow_host: bool,
    allow_privileged: bool,
    issued_at: Timestamp,
    revoked_at: Option<Timestamp>,
    expires_at: Option<Timestamp>,
}

impl From<StoredToken> for OperatorToken {
    fn from(stored: StoredToken) -> Self {
        // Before roles existed, the bootstrap token administered the cluster and all others
        // deployed.
        let is_first = stored.identity.as_str() == BOOTSTRAP;
        let former = if is_first { Role::Admin } else { Role::Deploy };
        Self {
            identity: stored.identity,
            rights: Rights {
                role: stored.role.unwrap_or(former),
                deployments: stored.deployments,
                allow_host: stored.allow_host,
                allow_privileged: stored.allow_privileged,
            },
            issued_at: stored.issued_at,
            revoked_at: stored.revoked_at,
            expires_at: stored.expires_at,
        }
    }
}

pub const BOOTSTRAP: &str = "bootstrap";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    pub node: Option<NodeName>,
    pub sans: Vec<String>,
    pub issued_at: Timestamp,
    pub expires_at: Timestamp,
    pub used: Option<(NodeName, Timestamp)>,
}
