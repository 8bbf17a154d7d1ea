//! The replicated log: writes through the leader, reads from a local snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::access::Author;
use crate::cluster::{Applied, ClusterState, Command};
use crate::error::{Error, ErrorCode};
use crate::id::{MemberId, NodeName};

/// One member's access to the replicated state.
///
/// When a write succeeds, a majority has it on disk and this member's own copy shows it, unless the
/// member lags by more than a second. After `outcome_unknown` it may or may not be committed later;
/// after any other error nothing was proposed. Dropping a future does not cancel a write that has
/// started.
#[async_trait]
pub trait Consensus: Send + Sync + 'static {
    /// Commits a command, through the leader if this member does not lead. Returns the result of
    /// applying it.
    async fn write(&self, author: &Author, command: Command) -> Result<Applied, ConsensusError>;

    /// Commits a command only if this member leads; fails with `no_leader` otherwise. For decisions
    /// based on this member's state: another leader makes its own.
    async fn write_leading(
        &self,
        author: &Author,
        command: Command,
    ) -> Result<Applied, ConsensusError>;

    /// Waits until the local snapshot holds everything that was committed before the call.
    async fn catch_up(&self) -> Result<(), ConsensusError>;

    /// The newest applied state. Cheap to take; use the same snapshot for a whole decision.
    fn snapshot(&self) -> Arc<ClusterState>;

    /// Waits until the applied index is greater than `index`.
    async fn applied_after(&self, index: u64);

    /// What this member knows about the raft group.
    fn status(&self) -> ConsensusStatus;

    /// Adds a member that receives the log but does not vote. Leader only; repeating is
    /// harmless.
    async fn add_learner(
        &self,
        member: MemberId,
        node: NodeName,
        address: String,
    ) -> Result<(), ConsensusError>;

    /// Makes exactly these members voters, in one joint change; former voters become learners.
    /// Then drops the `removed` members from the raft group. Leader only; repeating is harmless.
    async fn change_members(
        &self,
        voters: BTreeSet<MemberId>,
        removed: BTreeSet<MemberId>,
    ) -> Result<(), ConsensusError>;

    /// Hands leadership over if this member leads, then stops. Nothing is served afterwards.
    async fn shutdown(&self);
}

/// The maintenance of one member's copy of the log.
#[async_trait]
pub trait MemberLog: Consensus {
    /// Waits until the log fails, and returns the reason. [`Consensus::shutdown`] is not a failure.
    async fn ended(&self) -> String;

    /// Seals the log and its snapshot with the newest state key. Both stay readable on failure.
    async fn reseal(&self) -> std::io::Result<()>;

    /// Returns true if this member leads or has recently heard from the leader.
    fn hears_leader(&self) -> bool;

    /// Returns true if a reachable member could not decode this command in the log.
    async fn is_too_new(&self, command: &Command) -> bool;

    /// Returns true if the member at this address rejects this one as removed.
    async fn is_revoked_by(&self, address: &str) -> bool;
}

/// A follower that has been silent for this long may be down, and would not take over leadership.
const SUCCESSOR_MAX_SILENCE: Duration = Duration::from_secs(1);

/// What one member knows about the raft group. Empty until it belongs to one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsensusStatus {
    pub me: MemberId,
    pub leader: Option<MemberId>,
    pub term: u64,
    pub applied: u64,
    pub voters: BTreeSet<MemberId>,
    pub learners: BTreeSet<MemberId>,
    /// On the leader: for every other member, how far its log is behind and when it last
    /// answered.
    pub followers: BTreeMap<MemberId, Follower>,
}

impl ConsensusStatus {
    /// True when this member leads.
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.me)
    }

    /// The member that a leader hands over to before it stops: the voter that answers and lacks the
    /// fewest log entries. `None` if no other voter answers.
    pub fn successor(&self) -> Option<MemberId> {
        let candidates = self.followers.iter().filter(|(id, follower)| {
            self.voters.contains(id) && follower.silent_for < SUCCESSOR_MAX_SILENCE
        });
        let (id, _) = candidates.min_by_key(|(_, follower)| follower.lag)?;
        Some(*id)
    }
}

/// What a leader knows of one follower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Follower {
    /// How many log entries it lacks.
    pub lag: u64,
    /// Time since its last response; if it never responded, since this leader's term began.
    pub silent_for: Duration,
}

/// The largest log entry, in bytes: a leader that sends more at once misses heartbeats.
pub const MAX_ENTRY: usize = 1 << 20;

/// Why a write or a consistent read failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsensusError {
    /// No leader is known; an election may be going on.
    #[error("no leader is known")]
    NoLeader,
    /// This side has no majority.
    #[error("a majority of the voters does not answer")]
    QuorumLost,
    /// The leader was lost after it took a write and before it answered.
    #[error("the leader was lost before it answered")]
    Unknown,
    /// The command is larger than an entry of the log may be. Nothing was proposed.
    #[error("the change has {bytes} bytes; an entry of the log has at most {MAX_ENTRY}")]
    TooLarge { bytes: usize },
    /// The log or the disk under it failed, or the member is stopping.
    #[error("the replicated log failed: {0}")]
    Failed(String),
}

impl From<ConsensusError> for Error {
    fn from(error: ConsensusError) -> Self {
        match error {
            ConsensusError::NoLeader => Error::new(
                ErrorCode::NoLeader,
                "the cluster has no leader at the moment",
            ),
            ConsensusError::QuorumLost => Error::new(
                ErrorCode::QuorumLost,
                "this side of the cluster has no majority; writes are refused",
            ),
            unknown @ ConsensusError::Unknown => {
                Error::new(ErrorCode::OutcomeUnknown, unknown.to_string())
            }
            too_large @ ConsensusError::TooLarge { .. } => {
                let message = format!("{too_large}; split the deployment");
                Error::new(ErrorCode::ValidationFailed, message).with("field", "size")
            }
            ConsensusError::Failed(reason) => Error::internal(reason),
        }
    }
}
