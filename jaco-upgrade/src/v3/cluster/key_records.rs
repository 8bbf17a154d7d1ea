use serde::{Deserialize, Serialize};

use crate::v3::id::{Domain, Identity, ReceiverName};
use crate::v3::images::registries::RegistryName;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Keys {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_cas: Vec<PreviousCa>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_ca: Option<Request>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_state_key: Option<Request>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state_key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_state_key: Option<String>,
}

impl Keys {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub by: Identity,
    #[serde(default)]
    pub is_leaked: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviousCa {
    pub cert: String,
    pub cross: String,
    pub is_trusted: bool,
    pub is_leaked: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldKeys {
    pub ca: String,
    pub state_keys: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyStep {
    CaMade {
        cert: String,
        key_sealed: String,
        cross: String,
    },
    CaSettled,
    StateKeyMade {
        name: String,
    },
    StateKeyShared {
        name: String,
    },
    Resealed(Vec<Resealed>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SealedRecord {
    Ca,
    AcmeAccount(String),
    Registry(RegistryName),
    Receiver(ReceiverName),
    BackupStore,
    Order(Domain),
    Served(Domain),
    Imported(String),
    VolumeStore,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resealed {
    pub place: SealedRecord,
    pub was: String,
    pub sealed: String,
}
