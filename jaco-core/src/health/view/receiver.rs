//! Views of notification receivers, without their addresses.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::incidents::ReceiverKind;
use crate::cluster::state::ClusterState;
use crate::id::{Identity, ReceiverName};
use crate::time::Timestamp;

/// The output of `jaco notify list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceiverList {
    pub receivers: Vec<ReceiverRow>,
}

/// A receiver in the output of `jaco notify list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceiverRow {
    pub name: ReceiverName,
    pub kind: ReceiverKind,
    /// The time of the last successful notification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub told_at: Option<Timestamp>,
    /// The error of the last delivery, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_attempt_at: Option<Timestamp>,
    pub updated_at: Timestamp,
    pub by: Identity,
}

/// The output of `jaco notify test`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceiverTests {
    pub receivers: Vec<ReceiverTest>,
}

/// The result of sending a test message to one receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceiverTest {
    pub name: ReceiverName,
    /// The delivery error, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Returns all receivers, sorted by name.
pub fn list(state: &ClusterState) -> ReceiverList {
    let receivers = state.notifications.receivers.iter();
    let rows = receivers.map(|(name, it)| ReceiverRow {
        name: name.clone(),
        kind: it.kind,
        told_at: it.told_at,
        last_error: it.failure.as_ref().map(|failure| failure.reason.clone()),
        next_attempt_at: it.failure.as_ref().map(|failure| failure.next_attempt_at),
        updated_at: it.updated_at,
        by: it.by.clone(),
    });
    ReceiverList {
        receivers: rows.collect(),
    }
}
