//! Key rotation records in the state and the log.

use serde::{Deserialize, Serialize};

use super::registry_logins::RegistryName;
use crate::id::{Domain, Identity, ReceiverName};

/// The history of key rotations since `jaco cluster init`, and any pending requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Keys {
    /// The previous CAs, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_cas: Vec<PreviousCa>,
    /// A pending request to rotate the CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_ca: Option<Request>,
    /// A pending request to rotate the state key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_state_key: Option<Request>,
    /// The name of the current state key, or empty for the initial one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state_key: String,
    /// The name of the state key that is being distributed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_state_key: Option<String>,
}

impl Keys {
    /// Returns true if no rotation has ever been requested.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// A request to rotate a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The identity that requested the rotation.
    pub by: Identity,
    /// True if the old key may be compromised.
    #[serde(default)]
    pub is_leaked: bool,
}

/// A CA that has been replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviousCa {
    /// The CA's PEM certificate.
    pub cert: String,
    /// The PEM certificate of its successor, cross-signed by this CA.
    pub cross: String,
    /// True while any member still presents a certificate from this CA.
    pub is_trusted: bool,
    /// True if its key may be compromised. Its cross-signature is then dropped as soon as possible.
    pub is_leaked: bool,
}

/// The keys that a node reports having.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldKeys {
    /// The name of the CA that signed its certificate; see [`crate::members::keys::ca_name`].
    pub ca: String,
    /// The names of the node's state keys.
    pub state_keys: Vec<String>,
}

/// A step of a key rotation. Each step identifies its basis, so that a stale one is ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyStep {
    /// A new CA was created.
    CaMade {
        cert: String,
        /// The private key, encrypted and hex-encoded.
        key_sealed: String,
        /// The new certificate, cross-signed by the previous CA.
        cross: String,
    },
    /// The CA rotation is complete: every member presents a certificate from the current CA.
    CaSettled,
    /// The leader generated a new state key.
    StateKeyMade { name: String },
    /// Every reachable member has this key.
    StateKeyShared { name: String },
    /// Values were re-encrypted with the newest key.
    Resealed(Vec<Resealed>),
}

/// The location of an encrypted value in the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SealedRecord {
    /// The private key of the CA.
    Ca,
    /// The credentials of an ACME account, by its formatted account key.
    AcmeAccount(String),
    /// The password for a registry.
    Registry(RegistryName),
    /// The address of a notification receiver.
    Receiver(ReceiverName),

    /// The private key of a pending certificate order.
    Order(Domain),
    /// The private key of a served certificate.
    Served(Domain),
    /// The private key of an imported certificate, by its serial number.
    Imported(String),
    /// The password or the bucket's secret key of the store for volumes.
    VolumeStore,
}

/// A value re-encrypted with a newer key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resealed {
    /// The location of the value in the state.
    pub place: SealedRecord,
    /// The hex SHA-256 of the ciphertext that this replaces.
    pub was: String,
    /// The new ciphertext, hex-encoded.
    pub sealed: String,
}
