use std::fmt;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::v3::id::Identity;
use crate::v3::time::Timestamp;

pub type RegistryCredentials = OrdMap<RegistryName, RegistryCredential>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RegistryName(String);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryCredential {
    pub username: String,
    pub password_sealed: String,
    pub updated_at: Timestamp,
    pub by: Identity,
}

impl fmt::Display for RegistryName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RegistryFault {
    Missing,
    Denied,
    Limited,
    #[serde(other)]
    Unreachable,
}
