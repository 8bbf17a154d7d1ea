//! The replicated log: writes through the leader, reads from a local snapshot.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::access::Author;
use crate::cluster::{Applied, ClusterState, Command};
use crate::id::{MemberId, NodeName};
use crate::members::fork::ClusterFork;

pub use crate::cluster::consensus::{ConsensusError, ConsensusStatus, Follower, MemberProbe};

/// One member's access to the replicated state.
///
/// When a write succeeds, a majority has it on disk, and this member's copy reflects it unless the
/// member lags by more than a second. After `outcome_unknown`, the write may still be committed;
/// after any other error, nothing was proposed. Dropping a future does not cancel a started write.
#[async_trait]
pub trait Consensus: Send + Sync + 'static {
    /// Commits a command, forwarding it to the leader if necessary. Returns the result of applying
    /// it.
    async fn write(&self, author: &Author, command: Command) -> Result<Applied, ConsensusError>;

    /// Commits a command only if this member is the leader, and fails with `no_leader` otherwise.
    /// Use it for leader decisions, which a new leader must make for itself.
    async fn write_leading(
        &self,
        author: &Author,
        command: Command,
    ) -> Result<Applied, ConsensusError>;

    /// Waits until the local snapshot holds everything that was committed before the call.
    async fn catch_up(&self) -> Result<(), ConsensusError>;

    /// Returns the newest applied state. This is cheap; use a single snapshot for each decision.
    fn snapshot(&self) -> Arc<ClusterState>;

    /// Waits until the applied index is greater than `index`.
    async fn applied_after(&self, index: u64);

    /// Waits until this member leads in a term after `term`.
    async fn elected_after(&self, term: u64);

    /// Returns this member's view of the raft group.
    fn status(&self) -> ConsensusStatus;

    /// Adds a member that receives the log but does not vote. Leader only, and idempotent.
    async fn add_learner(
        &self,
        member: MemberId,
        node: NodeName,
        address: String,
    ) -> Result<(), ConsensusError>;

    /// Sets the voters in one joint change, demoting former voters to learners, and then drops the
    /// `removed` members from the raft group. A demoted leader hands over to a voter. Leader only,
    /// and idempotent.
    async fn change_members(
        &self,
        voters: BTreeSet<MemberId>,
        removed: BTreeSet<MemberId>,
    ) -> Result<(), ConsensusError>;

    /// Opens a TCP connection to a member's address, and waits at most `timeout` for it.
    async fn probe_member(&self, address: &str, timeout: Duration) -> MemberProbe {
        let _ = (address, timeout);
        MemberProbe::Accepted
    }

    /// Returns the fork because of which this member takes no part in consensus, if there is one.
    fn fork(&self) -> Option<ClusterFork> {
        None
    }

    /// Transfers leadership if this member is the leader, then stops serving.
    async fn shutdown(&self);
}

/// Maintenance operations on one member's copy of the log.
#[async_trait]
pub trait MemberLog: Consensus {
    /// Waits until the log fails, and returns the reason. [`Consensus::shutdown`] is not a failure.
    async fn ended(&self) -> String;

    /// Re-encrypts the log and its snapshot with the newest state key. Both stay readable on
    /// failure.
    async fn reseal(&self) -> std::io::Result<()>;

    /// Returns true if this member is the leader or has recently heard from it.
    fn hears_leader(&self) -> bool;

    /// Returns true if the member at this address rejects this one as removed.
    async fn is_revoked_by(&self, address: &str) -> bool;

    /// Records a fork durably, and ends this member's part in consensus.
    fn record_fork(&self, _fork: ClusterFork) {}

    /// Commits a command although the leader cannot reach this member, by offering it to each.
    async fn write_unheard(
        &self,
        author: &Author,
        command: Command,
    ) -> Result<Applied, ConsensusError> {
        self.write(author, command).await
    }
}
