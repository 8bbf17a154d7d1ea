use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::backup::destination::Destination;
use super::backup::schedule::BackupFailure;
use crate::v3::id::{DeploymentName, NodeName};
use crate::v3::manifest::spec::VolumeSpec;
use crate::v3::time::Timestamp;

pub type SnapshotIds = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeCopies {
    pub store: Option<SnapshotStore>,
    pub records: OrdMap<DeploymentName, BTreeMap<String, CopyRecord>>,
    pub transfers: OrdMap<u64, Transfer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotStore {
    pub destination: Destination,
    pub password_sealed: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyRecord {
    pub backup: Option<VolumeSnapshot>,
    pub tested: Option<VolumeSnapshot>,
    pub requested: Option<u64>,
    pub answered: Option<u64>,
    pub standby: Option<StandbyCopy>,
    pub failures: BTreeMap<CopyKind, BackupFailure>,
    pub arrival: Option<Arrival>,
    pub abandoned: Option<(u64, String)>,
    pub former: BTreeMap<NodeName, FormerCopy>,
    pub lost_with: Option<NodeName>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSnapshot {
    pub id: String,
    pub at: Timestamp,
    pub bytes: u64,
    pub added_bytes: u64,
    pub origin: String,
    pub is_replaced: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyCopy {
    pub node: NodeName,
    pub from: NodeName,
    pub snapshot: VolumeSnapshot,
    pub fenced_after: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyKind {
    Backup,
    Test,
    Standby,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FormerCopy {
    Moved,
    SetAside,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    pub transfer: u64,
    pub kind: TransferKind,
    pub node: NodeName,
    pub at: Timestamp,
    pub data_at: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    pub deployment: DeploymentName,
    pub kind: TransferKind,
    pub volumes: BTreeMap<String, VolumeSpec>,
    pub from: Option<NodeName>,
    pub to: NodeName,
    pub stage: TransferStage,
    pub snapshots: SnapshotIds,
    pub data_at: Option<Timestamp>,
    pub failure: Option<BackupFailure>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransferKind {
    Move,
    Promotion,
    Restore,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransferStage {
    Sending,
    Loading,
    Stopping,
    Finishing,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyStep {
    SetStore(SnapshotStore),
    Request {
        deployment: DeploymentName,
        volumes: BTreeSet<String>,
    },
    Begin {
        deployment: DeploymentName,
        transfers: Vec<Transfer>,
    },
    Cancel {
        deployment: DeploymentName,
        transfer: u64,
    },
    Report {
        node: NodeName,
        deployment: DeploymentName,
        event: CopyEvent,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyEvent {
    BackedUp {
        snapshots: BTreeMap<String, VolumeSnapshot>,
        index: u64,
    },
    Tested {
        volume: String,
        snapshot: VolumeSnapshot,
    },
    Replicated(BTreeMap<String, StandbyCopy>),
    Failed {
        volumes: BTreeSet<String>,
        kind: CopyKind,
        reason: String,
    },
    Fenced {
        since: Timestamp,
        promotion: Box<Transfer>,
    },
    StageEnded {
        transfer: u64,
        stage: TransferStage,
        outcome: Result<SnapshotIds, String>,
    },
    MovedRemoved {
        volume: String,
    },
    StandbyEnded {
        volume: String,
    },
}

impl VolumeCopies {
    pub fn is_default(&self) -> bool {
        self.store.is_none() && self.records.is_empty() && self.transfers.is_empty()
    }

    pub fn record(&self, deployment: &DeploymentName, volume: &str) -> Option<&CopyRecord> {
        self.records.get(deployment)?.get(volume)
    }

    pub fn transfer(&self, deployment: &DeploymentName, volume: &str) -> Option<(u64, &Transfer)> {
        let mut transfers = self.transfers.iter().map(|(id, it)| (*id, it));
        transfers.find(|(_, it)| it.deployment == *deployment && it.names().any(|it| it == volume))
    }

    pub fn is_locked(&self, deployment: &DeploymentName, volume: &str) -> bool {
        let transfer = self.transfer(deployment, volume);
        transfer.is_some_and(|(_, it)| it.stage >= TransferStage::Stopping)
    }
}

impl Transfer {
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.volumes.values().map(|it| it.engine_name.as_str())
    }

    pub fn is_in_place(&self) -> bool {
        self.from.as_ref() == Some(&self.to)
    }

    pub fn actor(&self) -> Option<&NodeName> {
        match self.stage {
            TransferStage::Sending | TransferStage::Stopping => self.from.as_ref(),
            TransferStage::Loading | TransferStage::Finishing => Some(&self.to),
        }
    }
}

impl TransferKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Move => "move",
            Self::Promotion => "promotion",
            Self::Restore => "restore",
        }
    }
}
