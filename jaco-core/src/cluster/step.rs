//! The steps of a scheduler plan, committed together in one command.

use serde::{Deserialize, Serialize};

use super::replica::{Cause, Skip};
use super::rollout::RolloutStatus;
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::manifest::spec::Resources;
use crate::time::Timestamp;

/// A decision of the scheduler. Each step identifies its basis, so that a stale one is ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Create a replica from the service's current spec on a node.
    Place {
        deployment: DeploymentName,
        service: ServiceName,
        revision: u64,
        node: NodeName,
        /// The Docker names of the volumes that it will use there.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        volumes: Vec<String>,
    },
    /// Replace a replica with one on another node, to balance the load.
    Move {
        deployment: DeploymentName,
        replica: ReplicaId,
        to: NodeName,
        /// The measurements behind the move, if it was caused by pressure.
        load: Option<Load>,
    },
    /// Record why a replica stays on a node under pressure.
    Skip {
        deployment: DeploymentName,
        replica: ReplicaId,
        reason: Skip,
    },
    /// Stop a replica that fails only on its node, and create a replacement on another node.
    Relocate {
        deployment: DeploymentName,
        replica: ReplicaId,
        to: NodeName,
    },
    /// Take a replica out of routing, to be stopped afterwards.
    Drain {
        deployment: DeploymentName,
        replica: ReplicaId,
    },
    /// Stop a replica and remove its container.
    Stop {
        deployment: DeploymentName,
        replica: ReplicaId,
    },
    /// Replace the outdated primary on a volume with a standby of the current revision.
    SwitchOver {
        deployment: DeploymentName,
        volume: String,
    },
    /// Replace a failed replica's container in place.
    Restart {
        deployment: DeploymentName,
        replica: ReplicaId,
        generation: u64,
    },
    /// Drop the record of a replica whose container was removed or whose node is lost.
    Forget {
        deployment: DeploymentName,
        replica: ReplicaId,
    },
    /// End or pause the service's rollout that started at `started_at`. The status `InProgress`
    /// ends only its canary.
    EndRollout {
        deployment: DeploymentName,
        service: ServiceName,
        started_at: Timestamp,
        status: RolloutStatus,
        cause: Option<Cause>,
    },
    /// After a failed rollout, return all services to the last healthy revision.
    RollBack {
        deployment: DeploymentName,
        service: ServiceName,
        started_at: Timestamp,
        cause: Cause,
    },
    /// Start a scheduled run that is due, or only correct the recorded time of the last run.
    Run {
        deployment: DeploymentName,
        service: ServiceName,
        /// The time up to which the schedule has been processed.
        until: Timestamp,
        begins: bool,
    },
    /// Abandon a node's drain because it has made no progress for too long.
    DrainTimeout { node: NodeName },
    /// Hold a service that would drop below its minimum replica count.
    Hold {
        deployment: DeploymentName,
        service: ServiceName,
        /// The number of replicas that would still run.
        running: usize,
        /// The minimum number that must run.
        floor: usize,
    },
    /// Drop a deleted deployment that has no replica left.
    Finish { deployment: DeploymentName },
}

impl Step {
    /// Returns the deployment that the step applies to, or `None` for a step on a node.
    pub fn deployment(&self) -> Option<&DeploymentName> {
        match self {
            Self::Place { deployment, .. }
            | Self::Move { deployment, .. }
            | Self::Skip { deployment, .. }
            | Self::Relocate { deployment, .. }
            | Self::Drain { deployment, .. }
            | Self::Stop { deployment, .. }
            | Self::SwitchOver { deployment, .. }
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

/// The measurements behind a move under pressure, in thousandths of each node's capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    pub source: u64,
    pub target: u64,
    /// The reduction of the source's pressure, in its scarcer resource.
    pub relief: u64,
    /// The target's pressure after the move.
    pub target_after: u64,
    pub footprint: Resources,
}
