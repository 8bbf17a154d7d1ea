//! The stored types of a PostgreSQL and its synchronous standby. See `volumes::sync_pair`.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::copy_failure::BackupFailure;
use super::replica::Replica;
use crate::id::{NodeName, ReplicaId};
use crate::time::Timestamp;

/// The record name under which the password of a standby is encrypted.
pub const STANDBY_PASSWORD: &str = "standby-password";

/// The replication of one volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SyncPair {
    pub phase: SyncPhase,
    /// The time at which `phase` began.
    pub since: Timestamp,
    /// The index at which the latest attempt began. Each has a container and a login of its own.
    pub attempt: u64,
    /// The primary of that attempt, as it was then.
    pub primary: Option<Arc<Replica>>,
    /// The standby's instance of the volume.
    pub standby: Option<StandbyInstance>,
    /// The last time at which the standby's data had every commit, unless it has them now.
    pub complete_at: Timestamp,
    /// The standby's container. It joins the deployment's replicas when it takes over.
    pub replica: Option<Arc<Replica>>,
    pub login: Option<StandbyLogin>,
    /// The log that it lacks while it catches up.
    pub lag_bytes: Option<u64>,
    /// A position that the primary's data has had. A server whose data lacks it does not start.
    pub reached: Option<LogPosition>,
    /// The update that waits for a switchover.
    pub update: Option<SwitchRequest>,
    /// The latest failure, until a standby is synchronous.
    pub failure: Option<BackupFailure>,
    /// The addresses of the previous primary.
    pub former_addresses: BTreeSet<Ipv4Addr>,
}

/// The phases of an attempt, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncPhase {
    /// The primary runs without a standby.
    #[default]
    Resting,
    /// The primary removes the standby's login, because the files no longer ask for one.
    Ending,
    /// The primary creates that login.
    Preparing,
    /// The standby gets the data, and catches up.
    Copying,
    /// Commits begin to wait for the standby, which may lack earlier ones.
    Joining,
    /// The standby has every commit that was acknowledged.
    Synchronous,
    /// The primary writes a checkpoint, so that its stop is short.
    Checkpointing,
    /// The primary stops, and the standby then takes over.
    SwitchingOver,
    /// The standby takes over from a primary that has failed.
    FailingOver,
}

/// A place in the write-ahead log of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// The system identifier, which `initdb` chooses.
    pub system: u64,
    pub offset: u64,
}

/// The access that a primary grants to the standby of one attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyLogin {
    pub port: u16,
    /// The password, encrypted under [`STANDBY_PASSWORD`] and hex-encoded.
    pub password_sealed: String,
}

/// The place and the condition of the standby's data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyInstance {
    pub node: NodeName,
    pub data: StandbyData,
}

/// The relation of the standby's data to that of the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StandbyData {
    /// No container has run on it.
    Absent,
    /// A copy or a rewind may have been interrupted.
    Unusable,
    /// It was a primary, and may end with writes that were never acknowledged.
    Diverged,
    /// It is an earlier state of the primary.
    Behind,
}

/// The scheduler's request to replace the primary with a standby of a new revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchRequest {
    pub revision: u64,
    pub since: Timestamp,
    /// True if the primary must be replaced in place after all.
    pub has_failed: bool,
    /// True if PostgreSQL has rejected the revision's settings, so that the primary must stay.
    pub is_rejected: bool,
}

/// A node's report about one attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncEvent {
    Prepared(StandbyLogin),
    /// The standby lacks this many bytes of the log.
    Lagging(u64),
    /// The standby streams, and lacks little.
    CaughtUp,
    /// Commits wait for the standby, and it has all earlier ones.
    Confirmed,
    /// Both servers have the log up to this position.
    Reached(LogPosition),
    Checkpointed,
    /// The primary asks to continue without the standby, for this reason.
    Failed(String),
    /// The primary's disk no longer completes writes.
    Stalled,
    /// The standby cannot continue from its data.
    Stuck,
    /// The standby has stopped acknowledging commits, and accepts writes.
    Promoted,
    /// The primary has removed the standby's login.
    Ended,
    /// A deadline has passed. Any other command has the same effect.
    Overdue,
}

impl SyncPair {
    /// Returns true if the standby has every acknowledged commit, so that it may take over.
    pub fn is_synchronous(&self) -> bool {
        self.phase >= SyncPhase::Synchronous
    }

    /// Returns true if the primary must acknowledge no commit that the standby lacks.
    pub fn is_awaited(&self) -> bool {
        self.phase >= SyncPhase::Joining
    }

    /// Returns true if `replica` is the standby's container.
    pub fn has_replica(&self, replica: &ReplicaId) -> bool {
        self.replica.as_ref().is_some_and(|own| own.id == *replica)
    }

    /// Returns the node of the standby, if its data could take the place of the primary's.
    pub fn usable_standby(&self) -> Option<&NodeName> {
        let standby = self.standby.as_ref()?;
        let is_usable = match standby.data {
            StandbyData::Absent | StandbyData::Unusable => false,
            StandbyData::Diverged => self.replica.is_none(),
            StandbyData::Behind => true,
        };

        is_usable.then_some(&standby.node)
    }

    /// Returns the name by which the primary knows the standby of this attempt.
    pub fn application_name(&self) -> String {
        format!("jaco_standby_{}", self.attempt)
    }
}
