//! The location of deployments' volumes, and the operations that operators can run on them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::audit::EventType;
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::manifest::spec::ServiceSpec;

/// The nodes that hold a deployment's volumes, by Docker volume name. Each node maps to the log
/// index at which the volume was last used there.
///
/// Anonymous volumes are keyed by [`unnamed_key`] instead, since each replica has its own.
pub type VolumeNodes = BTreeMap<String, BTreeMap<NodeName, u64>>;

/// An operation on an entire volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeAccess {
    Backup,
    Restore,
    Remove,
}

impl VolumeAccess {
    /// Returns the type of the audit event that records the operation.
    pub fn event(self) -> EventType {
        match self {
            VolumeAccess::Backup => EventType::VolumeBackup,
            VolumeAccess::Restore => EventType::VolumeRestore,
            VolumeAccess::Remove => EventType::VolumeRemove,
        }
    }
}

/// Identifies one volume on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeId {
    pub deployment: DeploymentName,
    /// The Docker name of the volume.
    pub volume: String,
    pub node: NodeName,
}

/// Returns the key of an anonymous volume, such as `db:/var/lib/db`. It cannot collide with a
/// Docker volume name.
pub fn unnamed_key(service: &ServiceName, path: &str) -> String {
    format!("{service}:{path}")
}

/// Returns true for a key that [`unnamed_key`] has made.
pub(crate) fn is_unnamed(key: &str) -> bool {
    key.contains(':')
}

/// Returns the name that commands use for one of several anonymous volumes with the same key on a
/// node, such as `db:/var/lib/db#2`. The number is the origin of its replica.
pub(crate) fn sibling_key(key: &str, origin: u64) -> String {
    format!("{key}#{origin}")
}

/// Splits the name of a volume in a command into its key, and the number that selects one of
/// several anonymous volumes.
pub fn split_sibling(name: &str) -> (&str, Option<u64>) {
    name.rsplit_once('#')
        .filter(|(key, _)| is_unnamed(key))
        .and_then(|(key, number)| Some((key, Some(number.parse().ok()?))))
        .unwrap_or((name, None))
}

/// Returns the keys of a service's existing anonymous volumes that are not disposable.
pub fn unnamed<'a>(
    volumes: &'a VolumeNodes,
    name: &ServiceName,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a str> {
    let prefix = format!("{name}:");
    let keys = volumes.range(prefix.clone()..).map(|(key, _)| key.as_str());
    let paths = keys.map_while(move |key| Some((key, key.strip_prefix(&prefix)?)));
    paths
        .filter(|(_, path)| service.keeps(path))
        .map(|(key, _)| key)
}
