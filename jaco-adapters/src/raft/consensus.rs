//! Implements `Consensus` with openraft: writes, reads, membership changes and group status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::access::{Author, entry};
use jaco_core::cluster::{Applied, ClusterState, Command, Proposal};
use jaco_core::error::Error;
use jaco_core::id::{MemberId, NodeName};
use jaco_core::members::fork::ClusterFork;
use jaco_core::members::group as members;
use jaco_core::ports::consensus::{ConsensusStatus, Follower, MemberProbe};
use jaco_core::ports::{Clock, Consensus, ConsensusError, Measured, Meter};
use jaco_upgrade::{RecordEffect, bridge};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Instant, RaftMetrics, ReadPolicy};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};
use tonic::Code;
use tracing::Instrument;

use super::disk::RaftStorage;
use super::lineage::ForkMarker;
use super::log_store::LogStore;
use super::network::Peers;
use super::state_machine::{LogProgress, StateMachine};
use super::term::ObservedTerm;
use super::types::{RaftPeer, RaftRecord, Types};
use crate::transport::connect;
use crate::transport::proto::internal::{Frame, Proposed};
use crate::transport::spans::{SPANS, with_alias};

/// A leader that hears nothing from a majority for this long has lost its quorum. A follower that
/// hears nothing from the leader for this long has no leader.
const LEASE: Duration = Duration::from_millis(1_000);

/// A member that has no leader for this long assumes that the quorum is lost.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum total time for a write, after which its outcome is reported as unknown.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// State shared by the port, the server and the background tasks.
pub(super) struct RaftShared {
    pub(super) me: MemberId,
    pub(super) raft: openraft::Raft<Types, StateMachine>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) meter: Arc<dyn Meter>,
    pub(super) peers: Peers,
    pub(super) state: watch::Receiver<Arc<ClusterState>>,
    /// The last time at which this member was the leader or heard from the leader.
    pub(super) leader_seen: parking_lot::Mutex<std::time::Instant>,
    pub(super) progress: watch::Receiver<LogProgress>,
    /// The commands that wait for the leader's next batch.
    pub(super) queue: mpsc::UnboundedSender<QueuedWrite>,
    pub(super) term: parking_lot::Mutex<ObservedTerm>,
    /// The index of the last entry that was in the log when this process started.
    pub(super) last_index_at_start: u64,
    pub(super) log: LogStore,
    pub(super) fork: ForkMarker,
    /// The time until which a restarted only voter waits for the other members to accept its log.
    pub(super) witnesses_due: Option<std::time::Instant>,
}

/// A command that waits for the leader's next batch.
pub(super) struct QueuedWrite {
    pub(super) author: Author,
    pub(super) command: Command,
    pub(super) reply: oneshot::Sender<Result<Applied, LeaderRefusal>>,
}

/// The reason why a member did not commit a write as the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum LeaderRefusal {
    NotLeader,
    QuorumLost,
    Unknown,
    Failed(String),
}

impl From<LeaderRefusal> for ConsensusError {
    fn from(refusal: LeaderRefusal) -> Self {
        match refusal {
            LeaderRefusal::NotLeader => ConsensusError::NoLeader,
            LeaderRefusal::QuorumLost => ConsensusError::QuorumLost,
            LeaderRefusal::Unknown => ConsensusError::Unknown,
            LeaderRefusal::Failed(reason) => ConsensusError::Failed(reason),
        }
    }
}

impl RaftShared {
    pub(super) fn metrics(&self) -> RaftMetrics<Types> {
        self.raft.metrics().borrow_watched().clone()
    }

    pub(super) fn awaits_upgrade(&self) -> bool {
        self.progress.borrow().machine.awaits_upgrade()
    }

    pub(super) fn status(&self) -> ConsensusStatus {
        let metrics = self.metrics();
        let membership = &metrics.membership_config;
        ConsensusStatus {
            me: self.me,
            leader: self.current_leader(&metrics),
            term: metrics.current_term,
            applied: metrics.last_applied.map_or(0, |id| id.index()),
            voters: membership.voter_ids().collect(),
            learners: membership.membership().non_write_voter_ids().collect(),
            followers: followers(&metrics, self.me, &self.observe_term(&metrics)),
            awaits_upgrade: self.awaits_upgrade(),
        }
    }

    pub(super) fn record_fork(&self, fork: &ClusterFork) {
        self.raft.runtime_config().elect(false);
        self.fork.set(fork);
    }

    /// Returns true if this member has found a fork. A leader that other voters have elected
    /// continues without the member that objects.
    pub(super) fn is_forked(&self) -> bool {
        let objector = self.peers.objector.lock().take();
        let objector = objector.and_then(|id| Some(self.state.borrow().member(id)?.name.clone()));
        if let Some(name) = objector.filter(|_| has_one_voter(&self.metrics())) {
            self.record_fork(&ClusterFork::Behind(name));
        }

        self.fork.get().is_some()
    }

    /// Fails after a fork. An only voter first waits for the others to compare its log.
    async fn require_one_history(&self) -> Result<(), LeaderRefusal> {
        let now = std::time::Instant::now();
        if let Some(left) = self
            .witnesses_due
            .and_then(|due| due.checked_duration_since(now))
        {
            let is_accepted = |metrics: &RaftMetrics<Types>| {
                metrics.replication.as_ref().is_some_and(|members| {
                    members.values().all(|matched| {
                        matched.is_some_and(|id| id.index() > self.last_index_at_start)
                    })
                })
            };
            let _ = self
                .raft
                .wait(Some(left))
                .metrics(is_accepted, "log accepted")
                .await;
        }

        if self.is_forked() {
            return Err(LeaderRefusal::QuorumLost);
        }
        Ok(())
    }

    /// Transfers leadership if this member is the leader and another voter responds.
    async fn hand_over(&self) {
        let status = self.status();
        let Some(successor) = status.successor().filter(|_| status.is_leader()) else {
            return;
        };
        let _ = self.raft.trigger().transfer_leader(successor).await;

        let me = self.me;
        let has_new_leader =
            |metrics: &RaftMetrics<Types>| metrics.current_leader.is_some_and(|id| id != me);
        let wait = self.raft.wait(Some(Duration::from_secs(1)));
        let _ = wait.metrics(has_new_leader, "leadership handed over").await;
    }

    /// Leaves `successor` as the only voter and hands over to it. The caller retries with whichever
    /// member then leads, so a failure needs no handling here.
    async fn step_aside(&self, successor: MemberId) {
        let change = ChangeMembers::ReplaceAllVoters(BTreeSet::from([successor]));
        let changed = self.raft.change_membership(change, true);

        if matches!(
            tokio::time::timeout(WRITE_TIMEOUT, changed).await,
            Ok(Ok(_))
        ) {
            self.hand_over().await;
        }
    }

    fn observe_term(&self, metrics: &RaftMetrics<Types>) -> ObservedTerm {
        let mut term = self.term.lock();
        term.observe(
            metrics.current_term,
            metrics.current_leader,
            self.leader_silent_for(),
        );
        *term
    }

    /// Waits until this member leads in a term after `term`. Returns false if raft has stopped.
    pub(super) async fn elected_after(&self, term: u64) -> bool {
        let mut metrics = self.raft.metrics();

        loop {
            {
                let now = metrics.borrow_watched();
                if now.current_leader == Some(self.me) && now.current_term > term {
                    return true;
                }
            }
            if metrics.changed().await.is_err() {
                return false;
            }
        }
    }

    /// Commits a command as the leader. Fails as soon as the quorum is lost.
    pub(super) async fn lead_write(
        &self,
        author: &Author,
        command: Command,
    ) -> Result<Applied, LeaderRefusal> {
        self.require_one_history().await?;
        let state = Arc::clone(&self.state.borrow());
        let status = self.status();
        if status.is_leader() {
            match members::successor_before(&state, &status, &command) {
                Ok(None) => {}
                Ok(Some(successor)) => {
                    self.step_aside(successor).await;
                    return Err(LeaderRefusal::NotLeader);
                }
                Err(refused) => return Ok(Err(refused)),
            }
        }
        drop(state);

        if self.awaits_upgrade() {
            return match self.encode_write(author, &command) {
                Ok(request) => self.lead_former_write(&request.json, None).await,
                Err(refused) => Ok(Err(refused)),
            };
        }

        let (reply, outcome) = oneshot::channel();
        let author = author.clone();
        let _ = self.queue.send(QueuedWrite {
            author,
            command,
            reply,
        });
        outcome.await.unwrap_or(Err(LeaderRefusal::Unknown))
    }

    /// Commits a record as the leader, and returns its effect. Fails as soon as the quorum is lost.
    pub(super) async fn append(&self, record: RaftRecord) -> Result<RecordEffect, LeaderRefusal> {
        if self.has_lost_majority() {
            return Err(LeaderRefusal::QuorumLost);
        }

        let write = self.raft.client_write(record);
        let written = tokio::select! {
            written = tokio::time::timeout(WRITE_TIMEOUT, write) => written,
            () = self.majority_lost() => return Err(LeaderRefusal::Unknown),
        };
        match written {
            Err(_) => Err(LeaderRefusal::Unknown),
            Ok(Ok(response)) => response
                .data
                .0
                .ok_or_else(|| LeaderRefusal::Failed("the record had no effect".to_owned())),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => {
                Err(LeaderRefusal::NotLeader)
            }
            // Another member may have the entry, and commit it.
            Ok(Err(
                RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) | RaftError::Fatal(_),
            )) => Err(LeaderRefusal::Unknown),
            Ok(Err(error)) => Err(LeaderRefusal::Failed(error.to_string())),
        }
    }

    /// Returns the frame that forwards a command, in the format of the log.
    fn encode_write(&self, author: &Author, command: &Command) -> Result<Frame, Error> {
        if !self.awaits_upgrade() {
            return super::network::encode(&(author, command)).map_err(Error::internal);
        }

        let state = Arc::clone(&self.state.borrow());
        let proposal = Proposal {
            at: self.clock.now(),
            author: author.clone(),
            command: command.clone(),
        };
        bridge::request(&state, &proposal).map(|json| Frame { json })
    }

    /// Completes once this leader has not heard from a majority for [`LEASE`].
    async fn majority_lost(&self) {
        while !self.has_lost_majority() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    fn has_lost_majority(&self) -> bool {
        let metrics = self.metrics();
        let silent = metrics.last_quorum_acked.map(|at| at.elapsed());
        !has_one_voter(&metrics) && silent.is_some_and(|silent| silent > LEASE)
    }

    /// Returns the index that must be applied before a consistent read. Works only on the leader.
    pub(super) async fn read_index(&self) -> Result<u64, LeaderRefusal> {
        self.require_one_history().await?;

        // The only voter cannot lose its majority. It waits for a slow disk as long as a write
        // does.
        let is_alone = has_one_voter(&self.metrics());
        let timeout = if is_alone { WRITE_TIMEOUT } else { LEASE };

        let read = self.raft.get_read_linearizer(ReadPolicy::ReadIndex);
        match tokio::time::timeout(timeout, read).await {
            Err(_) if is_alone => Err(LeaderRefusal::NotLeader),
            Err(_) => Err(LeaderRefusal::QuorumLost),
            Ok(Ok(linearizer)) => Ok(linearizer.read_log_id().index().max(self.inherited_index())),
            Ok(Err(_)) => Err(LeaderRefusal::NotLeader),
        }
    }

    /// Returns the last index that this member may have committed before it restarted. An only
    /// member keeps its term, but its stored commit index can be older than that.
    fn inherited_index(&self) -> u64 {
        let last_index = self.metrics().last_log_index.unwrap_or(0);
        last_index.min(self.last_index_at_start)
    }

    /// Records that this member is the leader or has just heard from the leader.
    pub(super) fn record_leader_contact(&self) {
        *self.leader_seen.lock() = std::time::Instant::now();
    }

    pub(super) fn leader_silent_for(&self) -> Duration {
        let seen = self.leader_seen.lock();
        seen.elapsed()
    }

    /// Returns the leader, if it was heard from recently. openraft keeps reporting a leader even
    /// when a follower is partitioned from it.
    fn current_leader(&self, metrics: &RaftMetrics<Types>) -> Option<MemberId> {
        let heard = |leader: &MemberId| *leader == self.me || self.leader_silent_for() <= LEASE;
        metrics
            .current_leader
            .filter(|leader| heard(leader) && self.fork.get().is_none())
    }

    /// Returns true if this member is the leader or has recently heard from the leader.
    pub(super) fn hears_leader(&self) -> bool {
        self.leader_silent_for() <= LEADER_TIMEOUT
    }

    fn leader(&self) -> Result<(MemberId, RaftPeer), ConsensusError> {
        let metrics = self.metrics();
        let leader = self.current_leader(&metrics).and_then(|id| {
            let node = metrics.membership_config.membership().get_node(&id)?;
            let address = self.peers.address_of(id, node);
            Some((
                id,
                RaftPeer {
                    address,
                    ..node.clone()
                },
            ))
        });
        match leader {
            Some(leader) => {
                if leader.0 == self.me {
                    self.record_leader_contact();
                }
                Ok(leader)
            }
            None if self.leader_silent_for() > LEADER_TIMEOUT => Err(ConsensusError::QuorumLost),
            None => Err(ConsensusError::NoLeader),
        }
    }

    /// Waits for a request to the member `by`, and fails if that member stops being the leader.
    async fn while_leader<T>(
        &self,
        by: MemberId,
        asked: impl Future<Output = T>,
    ) -> Result<T, ConsensusError> {
        let mut asked = std::pin::pin!(asked);
        loop {
            match tokio::time::timeout(Duration::from_millis(100), &mut asked).await {
                Ok(answer) => return Ok(answer),
                Err(_) if self.current_leader(&self.metrics()) != Some(by) => {
                    return Err(ConsensusError::NoLeader);
                }
                Err(_) => {}
            }
        }
    }

    /// Keeps the timestamps that [`Self::leader`] uses up to date while there are no writes.
    pub(super) async fn follow_leader(self: Arc<Self>) {
        let mut metrics = self.raft.metrics();
        loop {
            self.observe_term(&self.metrics());
            let _ = self.leader();
            let changed = tokio::time::timeout(Duration::from_millis(500), metrics.changed());
            if matches!(changed.await, Ok(Err(_))) {
                return;
            }
        }
    }

    async fn forward_write(
        &self,
        (leader, peer): &(MemberId, RaftPeer),
        author: &Author,
        command: &Command,
    ) -> Result<Applied, ConsensusError> {
        let frame = match self.encode_write(author, command) {
            Ok(frame) => frame,
            Err(refused) => return Ok(Err(refused)),
        };
        let mut client = self.peers.client(&peer.address).map_err(failed)?;
        let answer = self.while_leader(*leader, client.propose(frame)).await;
        let answer = answer.map_err(|_| ConsensusError::Unknown)?;
        let answer = match answer {
            Ok(answer) => answer,
            // The leader failed to decode the command.
            Err(status)
                if status.code() == Code::InvalidArgument
                    && !matches!(author, Author::Member(_)) =>
            {
                return Ok(Err(entry::newer_than_leader()));
            }
            Err(status) if connect::was_reached(&status) => return Err(ConsensusError::Unknown),
            Err(_) => return Err(ConsensusError::NoLeader),
        };
        let Proposed { json, index } = answer.into_inner();
        let answer: Result<Applied, LeaderRefusal> =
            super::network::decode(&Frame { json }).map_err(failed)?;
        let applied = answer?;
        // Wait for the local state, so that the caller can read its own write here. The timeout
        // keeps a lagging member from delaying the response.
        let _ = tokio::time::timeout(LEASE, self.applied_to(index)).await;
        Ok(applied)
    }

    /// Offers a command to each other member in turn, of which only the leader accepts it.
    pub(super) async fn offer_write(
        &self,
        author: &Author,
        command: &Command,
    ) -> Result<Applied, ConsensusError> {
        let state = Arc::clone(&self.state.borrow());
        let frame = match self.encode_write(author, command) {
            Ok(frame) => frame,
            Err(refused) => return Ok(Err(refused)),
        };

        self.peers.offer(&state, self.me, &frame).await
    }

    async fn forward_read_index(
        &self,
        (leader, peer): &(MemberId, RaftPeer),
    ) -> Result<u64, ConsensusError> {
        let mut client = self.peers.client(&peer.address).map_err(failed)?;
        let frame = super::network::encode(&()).map_err(failed)?;
        let answer = self
            .while_leader(*leader, client.read_index(frame))
            .await?
            .map_err(|_| ConsensusError::NoLeader)?;
        let answer: Result<u64, LeaderRefusal> =
            super::network::decode(&answer.into_inner()).map_err(failed)?;
        Ok(answer?)
    }

    /// Waits for an index of the raft log. Returns false if raft has stopped before that.
    pub(super) async fn applied_to(&self, index: u64) -> bool {
        let mut progress = self.progress.clone();
        progress
            .wait_for(|progress| progress.index >= index)
            .await
            .is_ok()
    }
}

impl Peers {
    /// Commits a command of the member `me`, which has no open log.
    ///
    /// # Errors
    ///
    /// Fails if no member of `state` is the leader.
    pub async fn write_without_log(
        &self,
        state: &ClusterState,
        me: MemberId,
        author: &Author,
        command: &Command,
    ) -> Result<Applied, ConsensusError> {
        let frame = super::network::encode(&(author, command)).map_err(failed)?;
        self.offer(state, me, &frame).await
    }

    async fn offer(
        &self,
        state: &ClusterState,
        me: MemberId,
        frame: &Frame,
    ) -> Result<Applied, ConsensusError> {
        for node in state.nodes.values() {
            let mut client = self.client(&node.cluster_address).map_err(failed)?;
            if node.member != me
                && let Ok(Ok(answer)) =
                    tokio::time::timeout(WRITE_TIMEOUT, client.propose(frame.clone())).await
                && let Ok(Ok(applied)) =
                    serde_json::from_slice::<Result<Applied, LeaderRefusal>>(&answer.get_ref().json)
            {
                return Ok(applied);
            }
        }
        Err(ConsensusError::NoLeader)
    }
}

fn has_one_voter(metrics: &RaftMetrics<Types>) -> bool {
    metrics.membership_config.voter_ids().count() <= 1
}

fn failed<E: std::fmt::Display>(error: E) -> ConsensusError {
    ConsensusError::Failed(error.to_string())
}

/// One member's access to the replicated log.
pub struct RaftConsensus {
    pub(super) shared: Arc<RaftShared>,
    pub(super) disk: RaftStorage,
}

impl RaftConsensus {
    /// Initializes a raft group with this member as its only member.
    ///
    /// # Errors
    ///
    /// Fails if the log is not empty.
    pub async fn initialize(&self, name: &NodeName, address: &str) -> Result<(), ConsensusError> {
        let peer = RaftPeer {
            name: name.to_string(),
            address: address.to_owned(),
        };
        let members = BTreeMap::from([(self.shared.me, peer)]);
        self.shared.raft.initialize(members).await.map_err(failed)
    }
}

impl Drop for RaftConsensus {
    fn drop(&mut self) {
        // The background tasks hold raft, and end only after it has stopped.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let raft = self.shared.raft.clone();
            runtime.spawn(async move { raft.shutdown().await });
        }
    }
}

#[async_trait]
impl Consensus for RaftConsensus {
    async fn write(&self, author: &Author, command: Command) -> Result<Applied, ConsensusError> {
        let started = std::time::Instant::now();
        let leader = self.shared.leader()?;
        // Do not trace the daemon's own writes: they are frequent, and no caller waits for them.
        let span = if tracing::Span::current().is_none() {
            tracing::Span::none()
        } else {
            with_alias(&tracing::info_span!(target: SPANS, "commit"), "raft.commit")
        };
        let applied = async {
            if leader.0 == self.shared.me {
                return Ok(self.shared.lead_write(author, command).await?);
            }
            self.shared.forward_write(&leader, author, &command).await
        };
        let applied: Result<Applied, ConsensusError> = applied.instrument(span).await;
        let applied = applied?;
        self.shared
            .meter
            .record(Measured::Commit(started.elapsed()));
        Ok(applied)
    }

    async fn write_leading(
        &self,
        author: &Author,
        command: Command,
    ) -> Result<Applied, ConsensusError> {
        let started = std::time::Instant::now();
        let applied = self.shared.lead_write(author, command).await?;
        self.shared
            .meter
            .record(Measured::Commit(started.elapsed()));
        Ok(applied)
    }

    async fn catch_up(&self) -> Result<(), ConsensusError> {
        let leader = self.shared.leader()?;
        let index = if leader.0 == self.shared.me {
            self.shared.read_index().await?
        } else {
            self.shared.forward_read_index(&leader).await?
        };
        if !self.shared.applied_to(index).await {
            return Err(ConsensusError::NoLeader);
        }
        Ok(())
    }

    fn snapshot(&self) -> Arc<ClusterState> {
        Arc::clone(&self.shared.state.borrow())
    }

    async fn elected_after(&self, term: u64) {
        // After a fork or a shutdown, returning would make the loops spin.
        if !self.shared.elected_after(term).await || self.shared.is_forked() {
            std::future::pending::<()>().await;
        }
    }

    async fn applied_after(&self, index: u64) {
        let mut states = self.shared.state.clone();
        if states.wait_for(|state| state.index > index).await.is_err() {
            // Raft has shut down. Returning would make every loop spin until the process ends.
            std::future::pending::<()>().await;
        }
    }

    fn status(&self) -> ConsensusStatus {
        self.shared.status()
    }

    async fn add_learner(
        &self,
        member: MemberId,
        node: NodeName,
        address: String,
    ) -> Result<(), ConsensusError> {
        let peer = RaftPeer {
            name: node.to_string(),
            address,
        };
        let added = self.shared.raft.add_learner(member, peer, false).await;
        added.map(drop).map_err(failed)
    }

    async fn change_members(
        &self,
        voters: BTreeSet<MemberId>,
        removed: BTreeSet<MemberId>,
    ) -> Result<(), ConsensusError> {
        let raft = &self.shared.raft;
        if self.status().voters != voters {
            let change = ChangeMembers::ReplaceAllVoters(voters);
            raft.change_membership(change, true).await.map_err(failed)?;
        }

        // openraft lets a demoted leader continue to lead, unless it leaves the group.
        let me = self.shared.me;
        if !self.status().voters.contains(&me) && !removed.contains(&me) {
            self.shared.hand_over().await;
        }

        let removed = &removed & &self.status().learners;
        if !removed.is_empty() {
            let change = ChangeMembers::RemoveNodes(removed);
            raft.change_membership(change, true).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn probe_member(&self, address: &str, timeout: Duration) -> MemberProbe {
        super::probe::probe_member(address, timeout).await
    }

    fn fork(&self) -> Option<ClusterFork> {
        self.shared.fork.get().cloned()
    }

    async fn shutdown(&self) {
        self.shared.hand_over().await;
        let _ = self.shared.raft.shutdown().await;
    }
}

fn followers(
    metrics: &RaftMetrics<Types>,
    me: MemberId,
    term: &ObservedTerm,
) -> BTreeMap<MemberId, Follower> {
    let last = metrics.last_log_index.unwrap_or(0);
    let Some(replication) = &metrics.replication else {
        return BTreeMap::new();
    };
    let matched = replication.iter().filter(|(id, _)| **id != me);
    matched
        .map(|(id, matched)| {
            let lag = last.saturating_sub(matched.as_ref().map_or(0, |id| id.index()));
            let heard = metrics
                .heartbeat
                .as_ref()
                .and_then(|heard| heard.get(id).copied());
            let silent_for = heard
                .flatten()
                .map_or_else(|| term.silence_without_answer(*id), |at| at.elapsed());
            (*id, Follower { lag, silent_for })
        })
        .collect()
}
