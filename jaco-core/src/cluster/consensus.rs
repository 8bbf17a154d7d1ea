//! A member's view of the consensus group, and the ways in which a write fails.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::error::{Error, ErrorCode};
use crate::id::MemberId;

/// The result of connecting to a member. Its kernel answers even if the daemon gets no CPU time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberProbe {
    /// The daemon is listening, although it may be slow.
    Accepted,
    /// The connection failed at once, as when the host is up and its daemon is not.
    Refused,
    /// The host is down or cut off.
    Unanswered,
}

/// A follower that has not responded for this long may be down, and is not offered leadership.
const SUCCESSOR_MAX_SILENCE: Duration = Duration::from_secs(1);
/// A voter that has not responded for this long does not count toward the leader's majority.
const VOTER_MAX_SILENCE: Duration = Duration::from_secs(5);

/// One member's view of the raft group. Empty until it belongs to one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsensusStatus {
    /// The ID of this member.
    pub me: MemberId,
    pub leader: Option<MemberId>,
    pub term: u64,
    /// The index in the raft log of the last applied entry.
    pub applied: u64,
    pub voters: BTreeSet<MemberId>,
    pub learners: BTreeSet<MemberId>,
    /// The replication status of every other member. Available on the leader only.
    pub followers: BTreeMap<MemberId, Follower>,
    /// True while the log has an earlier format, until every member runs this version.
    pub awaits_upgrade: bool,
}

impl ConsensusStatus {
    /// Returns true if this member is the leader.
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.me)
    }

    /// Returns true if this member is cut off from a majority, so that its state may be stale.
    /// A leader keeps that role while it reaches no other voter.
    pub fn is_cut_off(&self) -> bool {
        let silent = self.followers.iter().filter(|(id, follower)| {
            self.voters.contains(id) && follower.silent_for > VOTER_MAX_SILENCE
        });
        let spare_votes = self.voters.len().saturating_sub(1) / 2;

        self.leader.is_none() || silent.count() > spare_votes
    }

    /// Returns the member to transfer leadership to: the responsive voter with the least lag, or
    /// `None` if no other voter responds.
    pub fn successor(&self) -> Option<MemberId> {
        let candidates = self.followers.iter().filter(|(id, follower)| {
            self.voters.contains(id) && follower.silent_for < SUCCESSOR_MAX_SILENCE
        });
        let (id, _) = candidates.min_by_key(|(_, follower)| follower.lag)?;
        Some(*id)
    }
}

/// The leader's view of one follower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Follower {
    /// The number of log entries that the follower is behind.
    pub lag: u64,
    /// The time since its last response or, if it never responded, since this leader's term began.
    pub silent_for: Duration,
}

/// An error from a write or a consistent read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsensusError {
    /// No leader is known. An election may be in progress.
    #[error("no leader is known")]
    NoLeader,
    /// This member cannot reach a majority of the voters.
    #[error("a majority of the voters is unreachable")]
    QuorumLost,
    /// The leader was lost after accepting a write but before responding.
    #[error("the leader was lost before it responded")]
    Unknown,
    /// The log or its disk failed, or the member is stopping.
    #[error("the replicated log failed: {0}")]
    Failed(String),
}

impl From<ConsensusError> for Error {
    fn from(error: ConsensusError) -> Self {
        match error {
            ConsensusError::NoLeader => {
                Error::new(ErrorCode::NoLeader, "the cluster currently has no leader")
            }
            ConsensusError::QuorumLost => Error::new(
                ErrorCode::QuorumLost,
                "this side of the cluster has no majority; writes are rejected",
            ),
            unknown @ ConsensusError::Unknown => {
                Error::new(ErrorCode::OutcomeUnknown, unknown.to_string())
            }
            ConsensusError::Failed(reason) => Error::internal(reason),
        }
    }
}
