//! The condition that the subject of a command is still as a person saw it.

use serde::{Deserialize, Serialize};

use crate::id::{DeploymentName, NodeName};

/// The state of a subject at the time of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShownState {
    pub(crate) subject: ShownSubject,
    pub(crate) fingerprint: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ShownSubject {
    Deployment(DeploymentName),
    Node(NodeName),
}
