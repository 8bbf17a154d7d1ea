//! Operator tokens and join tokens. Only the hashes of their secrets are stored.

use serde::{Deserialize, Serialize};

use super::rights::Rights;
use crate::id::{Identity, NodeName};
use crate::time::Timestamp;

/// A bearer token for a person or program. It is kept after revocation, so that its holder gets
/// `token_revoked` instead of `token_invalid`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorToken {
    pub identity: Identity,
    #[serde(flatten)]
    pub rights: Rights,
    pub issued_at: Timestamp,
    pub revoked_at: Option<Timestamp>,
    /// The expiry time, if the token has a TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}

impl OperatorToken {
    /// Returns true if the token is neither revoked nor expired at `now`.
    pub fn is_active(&self, now: Timestamp) -> bool {
        self.revoked_at.is_none() && self.expires_at.is_none_or(|end| now < end)
    }

    /// Returns the time at which the token was revoked or expired, if it was.
    pub fn ended_at(&self, now: Timestamp) -> Option<Timestamp> {
        self.revoked_at
            .or(self.expires_at.filter(|end| *end <= now))
    }
}

/// The name of the token that `jaco cluster init` creates.
pub const BOOTSTRAP: &str = "bootstrap";

/// A single-use permission to join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// If set, only this host can use the token.
    pub node: Option<NodeName>,
    /// Additional names and addresses for the certificate. If empty, the address that the host
    /// connects from is used.
    pub sans: Vec<String>,
    pub issued_at: Timestamp,
    pub expires_at: Timestamp,
    /// The host that used it, and when.
    pub used: Option<(NodeName, Timestamp)>,
}

/// The contents of a join token: the hash of the CA's public key, followed by the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinCredential {
    /// The hex SHA-256 of the CA's public key. The joiner verifies it before sending the secret.
    pub ca_hash: String,
    /// The secret, as 32 bytes in hex. Only its hash is stored.
    pub secret: String,
}

/// The length of 32 bytes in hex.
const HALF_LENGTH: usize = 64;

impl JoinCredential {
    /// Parses a token as printed by [`JoinCredential::reveal`].
    pub fn parse(token: &str) -> Option<Self> {
        let token = token.trim();
        let is_hex = token.bytes().all(|byte| byte.is_ascii_hexdigit());
        if token.len() != 2 * HALF_LENGTH || !is_hex {
            return None;
        }
        let (ca_hash, secret) = token.split_at(HALF_LENGTH);
        Some(Self {
            ca_hash: ca_hash.to_ascii_lowercase(),
            secret: secret.to_ascii_lowercase(),
        })
    }

    /// Returns the token as text, including the secret.
    pub fn reveal(&self) -> String {
        format!("{}{}", self.ca_hash, self.secret)
    }
}
