//! The type parameters of openraft, and wrappers for the `jaco_core` types that it carries.

use std::fmt;

use jaco_core::log::Entry;
use jaco_core::time::Timestamp;
use jaco_upgrade::RecordEffect;
use openraft::raft::{AppendEntriesRequest, AppendResult, StreamAppendError};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

openraft::declare_raft_types!(
    /// JACO's type configuration for openraft.
    pub Types:
        D = RaftRecord,
        R = RaftResponse,
        NodeId = u64,
        Node = RaftPeer,
);

pub(crate) type LogId = openraft::alias::LogIdOf<Types>;
pub(crate) type Vote = openraft::alias::VoteOf<Types>;
pub(crate) type RaftEntry = openraft::alias::EntryOf<Types>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<Types>;
pub(crate) type Snapshot = openraft::alias::SnapshotOf<Types, Vec<u8>>;

/// The node information that openraft stores for a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftPeer {
    /// The hostname of the member.
    pub name: String,
    /// The `host:port` of the member's raft listener.
    pub address: String,
}

impl fmt::Display for RaftPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.address)
    }
}

/// The JSON of a log record, in any format. `Display` and `Debug` omit it, since it may contain
/// secrets.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RaftRecord(pub(super) Box<RawValue>);

impl RaftRecord {
    /// Returns the leader's time, which records of all formats have.
    pub(super) fn time(&self) -> Option<Timestamp> {
        #[derive(Deserialize)]
        struct Head {
            at: Timestamp,
        }

        serde_json::from_str(self.0.get())
            .ok()
            .map(|head: Head| head.at)
    }
}

impl From<&Entry> for RaftRecord {
    fn from(entry: &Entry) -> Self {
        Self(to_raw_value(entry).expect("an entry is plain data"))
    }
}

impl fmt::Display for RaftRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a record of {} bytes", self.0.get().len())
    }
}

impl fmt::Debug for RaftRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The effect of a record. `None` for openraft's own entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RaftResponse(pub Option<RecordEffect>);

/// A follower's reply to entries, as it is sent. openraft's own type is not serializable.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendReply {
    Success,
    /// The follower lacks the entry before the first one sent.
    Conflict,
    HigherVote(Vote),
}

impl AppendReply {
    pub(crate) fn of(result: AppendResult<Types>) -> Self {
        match result.map_err(StreamAppendError::from) {
            Ok(_) => Self::Success,
            Err(StreamAppendError::Conflict(_)) => Self::Conflict,
            Err(StreamAppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }

    /// Returns the result of `request`, or `None` for a conflict at the start of the log, which no
    /// correct follower reports.
    pub(crate) fn into_result(
        self,
        request: &AppendEntriesRequest<Types>,
    ) -> Option<AppendResult<Types>> {
        Some(match self {
            Self::Success => Ok(request.last_log_id()),
            Self::Conflict => Err(StreamAppendError::Conflict(request.prev_log_id?).into()),
            Self::HigherVote(vote) => Err(StreamAppendError::HigherVote(vote).into()),
        })
    }
}
