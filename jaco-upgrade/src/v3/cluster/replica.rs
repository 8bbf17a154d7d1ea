use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::crash::ReplicaCrash;
use crate::v3::error::ErrorCode;
use crate::v3::id::{DeploymentName, NetworkName, NodeName, ReplicaId, ServiceName, SpecHash};
use crate::v3::manifest::spec::{Resources, ServiceSpec};
use crate::v3::time::Timestamp;

pub const RESET_FAILURES_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub id: ReplicaId,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub number: u64,
    pub node: NodeName,
    pub revision: u64,
    pub spec_hash: SpecHash,
    pub generation: u64,
    pub addresses: BTreeMap<NetworkName, Ipv4Addr>,
    pub reserved: Resources,
    pub phase: Phase,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub move_to: Option<NodeName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fled_from: Option<NodeName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Resources>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub skips: BTreeMap<Skip, Timestamp>,
    pub placed_at: Timestamp,
    pub restarts: Restarts,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crashes: Vec<ReplicaCrash>,
    pub observed: Observation,
    #[serde(default)]
    pub seen_at: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    Active,
    Draining { index: u64, since: Timestamp },
    Stopping,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restarts {
    pub consecutive: u32,
    pub total: u32,
    pub last_at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    pub generation: u64,
    pub state: ReplicaState,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub volumes: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Replacement>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    pub spec_hash: SpecHash,
    pub is_here: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Cause>,
}

pub(crate) const EXIT_CODE: &str = "exit_code";

pub(crate) const SILENT_PORTS: &str = "ports";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<ErrorCode>,
    pub message: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
}

impl Cause {
    pub(crate) fn plain(message: impl Into<String>) -> Self {
        Self {
            code: None,
            message: message.into(),
            details: BTreeMap::new(),
        }
    }
}

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    #[default]
    Pending,
    Pulling,
    Starting,
    Running,
    Degraded,
    Updating,
    Draining,
    Completed,
    Failed,
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Skip {
    Stateful,
    Bound,
    PlacedRecently,
    NotMeasured,
    LittleRelief,
    NoTarget,
    TargetsFull,
    TargetsBusy,
}

impl Skip {
    pub fn as_str(self) -> &'static str {
        match self {
            Skip::Stateful => "stateful",
            Skip::Bound => "bound",
            Skip::PlacedRecently => "placed_recently",
            Skip::NotMeasured => "not_measured",
            Skip::LittleRelief => "little_relief",
            Skip::NoTarget => "no_target",
            Skip::TargetsFull => "targets_full",
            Skip::TargetsBusy => "targets_busy",
        }
    }
}

impl Replica {
    pub fn state(&self) -> ReplicaState {
        match self.phase {
            Phase::Draining { .. } => ReplicaState::Draining,
            Phase::Stopping if self.observed.state != ReplicaState::Stopped => {
                ReplicaState::Draining
            }
            _ if self.observed.generation != self.generation => ReplicaState::Pending,
            _ => self.observed.state,
        }
    }

    pub fn is_stopped(&self) -> bool {
        self.phase == Phase::Stopping && self.observed.state == ReplicaState::Stopped
    }

    pub fn has_completed(&self) -> bool {
        self.phase == Phase::Active && self.state() == ReplicaState::Completed
    }

    pub fn has_ended(&self) -> bool {
        let state = self.state();
        self.service.is_one_off() && matches!(state, ReplicaState::Completed | ReplicaState::Failed)
    }

    pub fn is_done(&self, service: &ServiceSpec) -> bool {
        service.may_complete() && self.has_completed()
    }

    pub(crate) fn is_started(&self) -> bool {
        use ReplicaState::{Degraded, Running, Starting};
        self.phase == Phase::Active && matches!(self.state(), Starting | Running | Degraded)
    }

    pub fn is_serving(&self) -> bool {
        self.phase == Phase::Active && self.state() == ReplicaState::Running
    }

    pub fn failures(&self) -> u32 {
        let ran_for = match (self.observed.started_at, self.observed.since) {
            (Some(started), Some(since)) => since.since(started),
            _ => Duration::ZERO,
        };
        if ran_for >= RESET_FAILURES_AFTER {
            0
        } else {
            self.restarts.consecutive
        }
    }
}
