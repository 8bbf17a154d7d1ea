use serde::{Deserialize, Serialize};

use super::replica::{Cause, Skip};
use super::rollout::RolloutStatus;
use crate::v3::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::v3::manifest::spec::Resources;
use crate::v3::time::Timestamp;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    Place {
        deployment: DeploymentName,
        service: ServiceName,
        revision: u64,
        node: NodeName,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        volumes: Vec<String>,
    },
    Move {
        deployment: DeploymentName,
        replica: ReplicaId,
        to: NodeName,
        load: Option<Load>,
    },
    Skip {
        deployment: DeploymentName,
        replica: ReplicaId,
        reason: Skip,
    },
    Relocate {
        deployment: DeploymentName,
        replica: ReplicaId,
        to: NodeName,
    },
    Drain {
        deployment: DeploymentName,
        replica: ReplicaId,
    },
    Stop {
        deployment: DeploymentName,
        replica: ReplicaId,
    },
    Restart {
        deployment: DeploymentName,
        replica: ReplicaId,
        generation: u64,
    },
    Forget {
        deployment: DeploymentName,
        replica: ReplicaId,
    },
    EndRollout {
        deployment: DeploymentName,
        service: ServiceName,
        started_at: Timestamp,
        status: RolloutStatus,
        cause: Option<Cause>,
    },
    RollBack {
        deployment: DeploymentName,
        service: ServiceName,
        started_at: Timestamp,
        cause: Cause,
    },
    Run {
        deployment: DeploymentName,
        service: ServiceName,
        until: Timestamp,
        begins: bool,
    },
    DrainTimeout {
        node: NodeName,
    },
    Hold {
        deployment: DeploymentName,
        service: ServiceName,
        running: usize,
        floor: usize,
    },
    Finish {
        deployment: DeploymentName,
    },
}

impl Step {
    pub fn deployment(&self) -> Option<&DeploymentName> {
        match self {
            Self::Place { deployment, .. }
            | Self::Move { deployment, .. }
            | Self::Skip { deployment, .. }
            | Self::Relocate { deployment, .. }
            | Self::Drain { deployment, .. }
            | Self::Stop { deployment, .. }
            | Self::Restart { deployment, .. }
            | Self::Forget { deployment, .. }
            | Self::EndRollout { deployment, .. }
            | Self::RollBack { deployment, .. }
            | Self::Hold { deployment, .. }
            | Self::Run { deployment, .. }
            | Self::Finish { deployment } => Some(deployment),
            Self::DrainTimeout { .. } => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    pub source: u64,
    pub target: u64,
    pub relief: u64,
    pub target_after: u64,
    pub footprint: Resources,
}
