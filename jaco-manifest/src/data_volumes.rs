//! The keys and Docker names of the volumes that a compose file does not declare.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::paths::as_name;
use crate::values::hash::sha256_hex;
use crate::values::id::ServiceName;

/// The facts about a deployment's existing volumes that its files do not show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KnownVolumes {
    /// The Docker name of each bind and each volume without a name, by its key.
    pub names: BTreeMap<String, String>,
    /// The services whose replicas have a volume on each node, unless `jaco.yaml` sets `volumes`.
    pub per_node: BTreeSet<ServiceName>,
}

/// Returns the key of a volume without a name, such as `db:/var/lib/db`.
pub fn unnamed_key(service: &ServiceName, path: &str) -> String {
    format!("{service}:{path}")
}

/// Returns the service and the path in a key that [`unnamed_key`] has made.
pub fn split_unnamed(key: &str) -> Option<(&str, &str)> {
    key.split_once(':')
        .filter(|(service, _)| !service.contains('/'))
}

/// Returns true for the key of a bind or of a volume without a name.
pub fn is_path_key(key: &str) -> bool {
    key.contains('/') || matches!(key, "." | ".." | "~")
}

/// Returns the Docker name for a key that the compose file does not declare. The hash keeps `./db`
/// apart from a volume `db`.
pub fn hashed_name(deployment: &str, key: &str) -> String {
    let hash = sha256_hex(key.as_bytes());

    format!("jaco_{deployment}_{:.100}-{hash:.8}", as_name(key))
}

/// The name that the file of a single-file bind has in its volume.
pub const SINGLE_FILE: &str = "file";
