//! Views of the cluster's registry logins, without their passwords.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::registry_logins::RegistryName;
use crate::cluster::state::ClusterState;
use crate::id::Identity;
use crate::time::Timestamp;

/// The output of `jaco registry list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistryList {
    pub registries: Vec<RegistryRow>,
}

/// The stored login for one registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistryRow {
    pub registry: RegistryName,
    pub username: String,
    pub updated_at: Timestamp,
    pub by: Identity,
}

/// Returns all registry logins, sorted by registry.
pub fn list(state: &ClusterState) -> RegistryList {
    let rows = state.registries.iter().map(|(name, it)| RegistryRow {
        registry: name.clone(),
        username: it.username.clone(),
        updated_at: it.updated_at,
        by: it.by.clone(),
    });
    RegistryList {
        registries: rows.collect(),
    }
}
