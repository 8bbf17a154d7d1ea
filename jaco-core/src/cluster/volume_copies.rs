//! The replicated record of volume copies: backups, standby copies and transfers between nodes. See
//! `docs/concepts/volume-copies.md`.
//!
//! Volumes are identified by their Docker names here, as in [`super::volumes`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use imbl::OrdMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup::destination::Destination;
use super::copy_delays::{CopyDelay, CopyPurpose};
use super::copy_failure::BackupFailure;
use super::migrations::MigrationMarks;
use super::restore_options::RestoreOptions;
use super::rows::rows;
use super::sync_pair::SyncEvent;
use super::wal_archive::{WalArchive, WalBase, WalEvent, WalReplay};
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, NodeName};
use crate::manifest::spec::VolumeSpec;
use crate::time::Timestamp;

/// The record name under which the password of the store is encrypted.
pub const STORE_PASSWORD: &str = "volume-store-password";

/// Snapshot ids by volume.
pub type SnapshotIds = BTreeMap<String, String>;

/// All that the cluster knows about copies of volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeCopies {
    pub store: Option<SnapshotStore>,
    pub records: OrdMap<DeploymentName, BTreeMap<String, CopyRecord>>,
    /// The transfers in progress, by the log index at which they began.
    pub transfers: OrdMap<u64, Transfer>,
}

rows!(VolumeCopies {
    values: [store],
    tables: [records, transfers]
});

/// The place where backups of volumes are kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotStore {
    pub destination: Destination,
    /// The password of its repositories, encrypted under [`STORE_PASSWORD`] and hex-encoded.
    pub password_sealed: String,
}

/// The copies of one volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyRecord {
    /// The newest backup.
    pub backup: Option<VolumeSnapshot>,
    /// The newest backup that passed a test restore.
    pub tested: Option<VolumeSnapshot>,
    /// The log index of a request for an immediate backup, until that backup has been tested.
    pub requested: Option<u64>,
    /// The request that `backup` answers.
    pub answered: Option<u64>,
    pub standby: Option<StandbyCopy>,
    #[serde(skip_serializing_if = "WalArchive::is_empty")]
    pub wal: WalArchive,
    /// The latest failure of each kind of copy, until it succeeds.
    pub failures: BTreeMap<CopyKind, BackupFailure>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub delays: BTreeMap<CopyPurpose, CopyDelay>,
    /// The latest completed transfer.
    pub arrival: Option<Arrival>,
    /// The id of the latest abandoned transfer, with the reason.
    pub abandoned: Option<(u64, String)>,
}

/// The contents of a volume at one moment, stored in a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeSnapshot {
    pub id: String,
    /// The snapshot has everything that was written before this time.
    pub at: Timestamp,
    /// The size of its files.
    pub bytes: u64,
    /// The bytes that it added to the repository.
    pub added_bytes: u64,
    /// The cluster that took it.
    pub origin: String,
    /// True if it holds the data that a restore replaced.
    pub is_replaced: bool,
    /// The migrations that its data has had.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub migrations: MigrationMarks,
    /// Its place in the archived log of a PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal: Option<Box<WalBase>>,
    /// In the plan of a restore, the log that brings its data forward to `at`.
    #[serde(skip)]
    pub replay: Option<Box<WalReplay>>,
}

/// The copy of a volume on a second node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyCopy {
    /// The node that has the copy.
    pub node: NodeName,
    /// The node that it was copied from.
    pub from: NodeName,
    pub snapshot: VolumeSnapshot,
    /// The time within which `from` stops its containers once it is cut off, if it does.
    pub fenced_after: Option<Duration>,
}

/// The recurring kinds of copy.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum CopyKind {
    Backup,
    Test,
    Standby,
}

/// A completed transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Arrival {
    pub transfer: u64,
    pub kind: TransferKind,
    pub node: NodeName,
    pub at: Timestamp,
    /// The time of the data, unless it was current.
    pub data_at: Option<Timestamp>,
}

/// The replacement of volumes by a copy, on the same or another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    pub deployment: DeploymentName,
    pub kind: TransferKind,
    /// The volumes by compose key. One without a snapshot starts empty.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// The node that holds the volumes until the transfer completes.
    pub from: Option<NodeName>,
    pub to: NodeName,
    pub stage: TransferStage,
    /// The snapshots that `to` loads.
    pub snapshots: SnapshotIds,
    /// The logs that are replayed on them, by volume.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replays: BTreeMap<String, WalReplay>,
    /// For each volume whose snapshot is from another one, the Docker name of that.
    #[serde(default)]
    pub sources: BTreeMap<String, String>,
    /// The deployment whose backups it scrubs in its first stage, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<DeploymentName>,
    #[serde(default)]
    pub options: RestoreOptions,
    /// The time of the oldest of these snapshots, unless the data is current.
    pub data_at: Option<Timestamp>,
    /// The marks of these snapshots, by volume.
    #[serde(default)]
    pub migrations: BTreeMap<String, MigrationMarks>,
    /// The latest failure of the current stage.
    pub failure: Option<BackupFailure>,
    /// The time at which the transfer is abandoned, so that its stopped services resume. Progress
    /// postpones it. `None` while they run, and once their data is being replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Timestamp>,
}

/// The source of a transfer's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransferKind {
    /// The volumes on another node.
    Move,
    /// The standby copy of a lost node's volumes.
    Promotion,
    /// A backup in the store.
    Restore,
}

/// The stages of a transfer, in order. Only a move has all of them.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum TransferStage {
    /// A synchronous standby gets ready to take over. The transfer has no other stage.
    Replicating,
    /// `from` copies the volumes while they are in use, or scrubs the backups of `origin`.
    Sending,
    /// `to` loads that copy.
    Loading,
    /// The containers stop, and `from` copies the final contents.
    Stopping,
    /// `to` loads the final snapshots.
    Finishing,
}

/// A change to [`VolumeCopies`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyStep {
    SetStore(SnapshotStore),
    /// Requests an immediate backup and test restore.
    Request {
        deployment: DeploymentName,
        volumes: BTreeSet<String>,
    },
    /// Begins transfers of one deployment, all or none.
    Begin {
        deployment: DeploymentName,
        transfers: Vec<Transfer>,
    },
    Cancel {
        deployment: DeploymentName,
        transfer: u64,
    },
    /// Records the work of a node.
    Report {
        node: NodeName,
        deployment: DeploymentName,
        event: CopyEvent,
    },
}

/// The result of a node's work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyEvent {
    BackedUp {
        snapshots: BTreeMap<String, VolumeSnapshot>,
        /// The log index at which the backup began.
        index: u64,
    },
    Tested {
        volume: String,
        snapshot: VolumeSnapshot,
    },
    /// The standby copies of volumes were updated together.
    Replicated(BTreeMap<String, StandbyCopy>),
    Failed {
        volumes: BTreeSet<String>,
        kind: CopyKind,
        reason: String,
    },
    /// The node that has been unreachable `since` has had time to stop its containers.
    Fenced {
        since: Timestamp,
        promotion: Box<Transfer>,
    },
    /// A stage ended with the snapshots that it sent or loaded, or failed.
    StageEnded {
        transfer: u64,
        stage: TransferStage,
        outcome: Result<SnapshotIds, String>,
    },
    /// A copy is still running. Without an error, this postpones the deadline of a transfer.
    Working {
        volumes: BTreeSet<String>,
        purpose: CopyPurpose,
        delay: CopyDelay,
    },
    /// The deadline of a transfer has passed.
    Overdue { transfer: u64 },
    /// The node has found out a fact about a volume.
    Found {
        volume: String,
        finding: CopyFinding,
    },
    /// The node removed a volume that had moved.
    MovedRemoved { volume: String },
    /// A standby copy is no longer configured, and its node may delete it.
    StandbyEnded { volume: String },
    /// The archive of a volume's write-ahead log has changed.
    Wal { volume: String, event: WalEvent },
    /// An attempt to keep a synchronous standby has progressed or failed.
    Sync {
        volume: String,
        attempt: u64,
        event: SyncEvent,
    },
}

impl VolumeCopies {
    /// Returns true if nothing has been recorded.
    pub fn is_default(&self) -> bool {
        self.store.is_none() && self.records.is_empty() && self.transfers.is_empty()
    }

    /// Returns the record of a volume.
    pub fn record(&self, deployment: &DeploymentName, volume: &str) -> Option<&CopyRecord> {
        self.records.get(deployment)?.get(volume)
    }

    /// Returns the transfer that includes a volume, with its id.
    pub fn transfer(&self, deployment: &DeploymentName, volume: &str) -> Option<(u64, &Transfer)> {
        let mut transfers = self.transfers.iter().map(|(id, it)| (*id, it));
        transfers.find(|(_, it)| it.deployment == *deployment && it.names().any(|it| it == volume))
    }

    /// Returns true while any volume of a deployment is moved, promoted or restored.
    pub(crate) fn has_transfer(&self, deployment: &DeploymentName) -> bool {
        let mut transfers = self.transfers.values();
        transfers.any(|transfer| transfer.deployment == *deployment)
    }

    /// Returns the error that a running copy of a volume is retrying.
    pub(crate) fn retried_error(
        &self,
        deployment: &DeploymentName,
        volume: &str,
        purpose: CopyPurpose,
    ) -> Option<&String> {
        let delay = self.record(deployment, volume)?.delays.get(&purpose)?;
        delay.error.as_ref()
    }

    /// Returns the last error of a transfer's current stage.
    pub(crate) fn last_error<'a>(&'a self, transfer: &'a Transfer) -> Option<&'a String> {
        let volume = transfer.names().next()?;

        self.retried_error(&transfer.deployment, volume, CopyPurpose::Transfer)
            .or(transfer.failure.as_ref().map(|failure| &failure.reason))
    }

    /// Returns the transfers whose deadline has passed.
    pub fn overdue(&self, now: Timestamp) -> impl Iterator<Item = (u64, &Transfer)> {
        let transfers = self.transfers.iter().map(|(id, transfer)| (*id, transfer));
        transfers.filter(move |(_, transfer)| transfer.deadline.is_some_and(|at| at <= now))
    }

    /// Returns true if a transfer forbids starting containers on a volume.
    pub fn is_locked(&self, deployment: &DeploymentName, volume: &str) -> bool {
        let transfer = self.transfer(deployment, volume);
        transfer.is_some_and(|(_, it)| it.stage >= TransferStage::Stopping)
    }

    /// Returns the store.
    ///
    /// # Errors
    ///
    /// `validation_failed` if none is set.
    pub fn require_store(&self) -> Result<&SnapshotStore, Error> {
        self.store.as_ref().ok_or_else(|| {
            let message = "there is no store for backups of volumes: run `jaco backup store`";
            Error::new(ErrorCode::ValidationFailed, message).with("field", "store")
        })
    }
}

impl CopyRecord {
    /// Returns the time of the data that the store would bring back after a loss: that of the last
    /// backup, or of a snapshot that was restored since.
    pub(crate) fn restorable_at(&self) -> Option<Timestamp> {
        let backup = self.backup.as_ref()?;
        let restore = self
            .arrival
            .as_ref()
            .filter(|arrival| arrival.kind == TransferKind::Restore && arrival.at > backup.at);

        restore
            .and_then(|arrival| arrival.data_at)
            .or(Some(backup.at))
    }
}

impl VolumeSnapshot {
    /// Returns true if it takes one of the places that `backup.keep` sets.
    pub(crate) fn counts_as_backup(&self) -> bool {
        !self.is_replaced && !self.wal.as_ref().is_some_and(|base| base.is_extra)
    }
}

impl SnapshotStore {
    /// Returns the store that a limited token sees, which shows only that the cluster has one.
    pub(super) fn concealed() -> Self {
        Self {
            destination: Destination::Directory(String::new()),
            password_sealed: String::new(),
        }
    }

    /// Returns the destination as text, unless the reader may not see it.
    pub(crate) fn location(&self) -> Option<String> {
        (*self != Self::concealed()).then(|| self.destination.to_string())
    }

    /// Validates a destination, and the password of an existing store if one is given.
    ///
    /// # Errors
    ///
    /// `validation_failed`.
    pub fn check(destination: &Destination, password: Option<&str>) -> Result<(), Error> {
        let invalid = |field, message| {
            Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
        };
        if let Err(error) = destination.check() {
            return invalid("destination", error.to_string());
        }
        // Keys are derived from it without stretching, so it must be a random one.
        let is_generated = |it: &str| it.len() == 64 && crate::hash::unhex(it).is_some();
        if !password.is_none_or(is_generated) {
            let message = "the password must be the 64 characters that `jaco backup store` printed";
            return invalid("password", message.to_owned());
        }
        Ok(())
    }
}

impl Transfer {
    /// Returns true if both fill one deployment from the backups of another.
    pub(crate) fn is_of_same_refresh(&self, other: &Self) -> bool {
        self.origin.is_some()
            && (&self.origin, &self.deployment) == (&other.origin, &other.deployment)
    }

    /// Returns the Docker names of the volumes.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.volumes.values().map(|it| it.engine_name.as_str())
    }

    /// Returns the transfer with a snapshot to load for each of some volumes.
    pub(crate) fn loading<'a>(
        mut self,
        snapshots: impl IntoIterator<Item = (&'a str, &'a VolumeSnapshot)>,
    ) -> Self {
        for (volume, snapshot) in snapshots {
            self.snapshots
                .insert(volume.to_owned(), snapshot.id.clone());
            self.migrations
                .insert(volume.to_owned(), snapshot.migrations.clone());
            if let Some(replay) = &snapshot.replay {
                self.replays
                    .insert(volume.to_owned(), WalReplay::clone(replay));
            }
            self.data_at = self.data_at.into_iter().chain([snapshot.at]).min();
        }
        self
    }

    /// Returns true if the transfer overwrites the volumes where they are.
    pub fn is_in_place(&self) -> bool {
        self.from.as_ref() == Some(&self.to)
    }

    /// Returns the node that carries out the current stage.
    pub fn actor(&self) -> Option<&NodeName> {
        match self.stage {
            TransferStage::Replicating => None,
            TransferStage::Sending | TransferStage::Stopping => self.from.as_ref(),
            TransferStage::Loading | TransferStage::Finishing => Some(&self.to),
        }
    }
}

impl TransferKind {
    /// Returns the name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Move => "move",
            Self::Promotion => "promotion",
            Self::Restore => "restore",
        }
    }
}

impl CopyKind {
    /// Returns the name for messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Test => "test restore",
            Self::Standby => "standby copy",
        }
    }
}

/// A fact that a node has found out about a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyFinding {
    /// The volume has held data on this node, and no longer exists.
    VolumeMissing,
    /// The missing volume exists again, as after its disk was mounted.
    VolumeReturned,
    /// Files of the standby copy on this node were damaged, and have been removed.
    StandbyDamaged,
    /// This node cannot promise to stop the volume's containers when it is cut off.
    Unguarded,
    /// The store was replaced by an empty one.
    BackupsGone,
    /// The store no longer has the backups of this one volume.
    BackupsMissing,
    /// Retention has removed this many backups.
    BackupsRemoved(usize),
    /// A transfer could not copy something, such as an extended attribute.
    Inexact(String),
    /// The node has the volume's data in the Docker volume with this name.
    Located(String),
    /// The volume is older than a copy that was taken from it.
    VolumeOutdated,
    /// This node has joined again, with the volume that was lost with it.
    VolumeRejoined,
    /// This node has begun to mark the volume's generation.
    VolumeMarked,
    /// The store has the receipt of a backup that the state has forgotten.
    BackupFound(VolumeSnapshot),
    /// Like `VolumeMissing`, while replicas on other nodes have their own.
    PerNodeVolumeMissing,
}
