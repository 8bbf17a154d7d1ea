//! The results of the network self-test.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::NodeName;

/// The output of `jaco network check`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkCheck {
    /// True if every check passed.
    pub ok: bool,
    /// The individual checks, ordered by node.
    pub checks: Vec<CheckRow>,
}

/// The result of one check on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckRow {
    /// The node that ran the check.
    pub node: NodeName,
    pub check: CheckKind,
    /// A node, or a network as `<deployment>/<network>`.
    pub target: String,
    pub ok: bool,
    /// The observed result, or the reason for the failure.
    pub detail: String,
    /// The round trip of a mesh check that has passed, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_micros: Option<u64>,
}

/// The kind of a network check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckKind {
    /// The node returns its check results.
    Answer,
    /// A small packet makes a round trip over the mesh.
    Mesh,
    /// A full-size packet makes a round trip over the mesh without fragmentation.
    Mtu,
    /// A name resolves from within a container network.
    Dns,
    /// The isolation rules are in place.
    Isolation,
    /// The host's network configuration matches the state.
    Tables,
    /// A small packet makes a round trip between containers on different nodes.
    Containers,
}

impl NetworkCheck {
    /// Combines the checks of all nodes into one result.
    pub fn of(checks: Vec<CheckRow>) -> Self {
        Self {
            ok: checks.iter().all(|row| row.ok),
            checks,
        }
    }
}
