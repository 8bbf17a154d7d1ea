//! One line of the plan of a change. `deployments/view/changes.rs` finds them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A difference between two revisions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// One of `service`, `route`, `port`, `volume policy` or `setting`.
    pub kind: String,
    pub name: String,
    pub action: ChangeAction,
    /// The keys that differ, for a changed item.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// The old and new replica count, if it changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<[u64; 2]>,
}

/// The kind of change made to a service, route, port or volume policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeAction {
    Added,
    Changed,
    Removed,
}
