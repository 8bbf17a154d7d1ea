//! The result of a command.

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::id::{DeploymentName, ReplicaId};

/// The result of applying an entry: an outcome, or an error if the command was rejected.
pub type Applied = Result<Outcome, Error>;

/// The outcome of a successful command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The command succeeded and returns no data.
    Done,
    /// A node was admitted with this member id.
    Admitted { member: u64 },
    /// A one-off container will be placed under this id.
    OneOff { replica: ReplicaId },
    /// This revision is current. `changed` is false if it already was.
    Revision {
        deployment: DeploymentName,
        revision: u64,
        changed: bool,
    },
}
