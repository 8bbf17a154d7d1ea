//! The stored types of PostgreSQL's archived write-ahead log. See `volumes::wal_archive`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::ReplicaId;
use crate::time::Timestamp;

/// The log of one database, without a gap or a fork.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WalStream {
    pub began_at: Timestamp,
    /// The system identifier, which `initdb` chooses.
    pub system: String,
    pub timeline: u32,
    pub segment_bytes: u64,
}

/// The place of a backup in a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WalBase {
    pub stream: WalStream,
    /// The backup has nothing that was written after this time.
    pub sealed_at: Timestamp,
    /// True if it was taken only because its stream had no backup.
    pub is_extra: bool,
}

/// The part of a stream that a restore replays on a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalReplay {
    pub stream: WalStream,
    /// The time of the backup.
    pub base_at: Timestamp,
    /// The time of the last commit to keep.
    pub until: Timestamp,
    /// The time of the note that describes the deployment at `until`.
    pub noted_at: Timestamp,
    /// The image of the server at that time.
    pub image: String,
    /// True if the store has no later piece.
    pub is_at_end: bool,
}

/// The state of a volume's archive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WalArchive {
    pub stream: Option<WalStream>,
    /// The earliest time that `stream` recovers, or `None` until it has a backup.
    pub since: Option<Timestamp>,
    /// The end of the stream before it, until `stream` has a backup.
    pub gap_since: Option<Timestamp>,
    pub stall: Option<WalStall>,
    /// The reason why the last test restore could not replay the log.
    pub test_failure: Option<String>,
}

/// A delay of the archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalStall {
    /// The store has the commits up to this time.
    pub since: Timestamp,
    pub reason: String,
}

/// A new stream, whose first pieces are in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalStart {
    pub stream: WalStream,
    /// The replica that it is read from.
    pub replica: ReplicaId,
    /// The time of the last piece of the recorded stream, if the store has that.
    pub previous_end: Option<Timestamp>,
}

/// A change of a volume's archive, as its node reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WalEvent {
    Began(WalStart),
    Stalled(WalStall),
    CaughtUp,
    /// The log before this time has expired.
    Trimmed(Timestamp),
    /// A test restore has ended, with the reason if its replay has failed.
    Tested(Option<String>),
    /// The stream cannot be replayed any further, so the next one must be new.
    Broken(WalStall),
    /// The server is a standby, or its image or version is not supported.
    Unsupported,
}

impl WalStream {
    /// Returns the start of the segment that has a position.
    pub fn segment_start(&self, position: u64) -> u64 {
        position - position % self.segment_bytes
    }

    /// Returns PostgreSQL's name for the segment that has a position.
    pub fn segment_name(&self, position: u64) -> String {
        let high = position >> 32;
        let low = (position & u64::from(u32::MAX)) / self.segment_bytes;

        format!("{:08X}{high:08X}{low:08X}", self.timeline)
    }
}

/// Writes the name of its folder in the store.
impl fmt::Display for WalStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.began_at.0, self.system, self.timeline)
    }
}

impl WalArchive {
    /// Returns true if the store can recover the data up to its last seconds.
    pub(crate) fn is_current(&self) -> bool {
        self.since.is_some() && self.stall.is_none()
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
