use serde::{Deserialize, Serialize};

use crate::v3::error::Error;
use crate::v3::id::{DeploymentName, ReplicaId};

pub type Applied = Result<Outcome, Error>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Done,
    Admitted {
        member: u64,
    },
    OneOff {
        replica: ReplicaId,
    },
    Revision {
        deployment: DeploymentName,
        revision: u64,
        changed: bool,
    },
}
