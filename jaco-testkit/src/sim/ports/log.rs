//! One member's access to the consensus group, with the errors and timeouts of the raft adapter.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::access::{Author, entry};
use jaco_core::cluster::{Applied, ClusterState, Command, Proposal};
use jaco_core::id::{MemberId, NodeName};
use jaco_core::members::group as members;
use jaco_core::ports::consensus::{ConsensusStatus, MemberProbe};
use jaco_core::ports::{Clock, Consensus, ConsensusError, DataDisk, MemberLog};
use parking_lot::MutexGuard;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::access::HostAccess;
use crate::sim::group::{
    CONTACT_LIMIT, ConsensusGroup, GroupRoles, HEARTBEAT, LogPayload, LogPosition,
};
use crate::sim::world::host::{DurableStep, SimHost};
use crate::sim::world::network::CallFailure;

const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub(crate) struct SimLog {
    pub(crate) access: HostAccess,
    pub(crate) me: MemberId,
    applied: watch::Receiver<LogPosition>,
}

impl SimLog {
    /// Opens the log, and starts to apply what the leader sends.
    pub(crate) fn open(access: &HostAccess, me: MemberId) -> Self {
        let mut group = access.cluster.group.lock();
        let view = group.open(me, &access.host, Arc::clone(&access.clock));
        let mut stored = view.stored.subscribe();
        let log = Self {
            access: access.clone(),
            me,
            applied: view.applied.subscribe(),
        };

        let follower = log.clone();
        access.daemon.start(async move {
            while stored.changed().await.is_ok() {
                let position = stored.borrow_and_update().clone();
                sleep(follower.access.cluster.network.latency()).await;
                follower.access.wait_for_disk().await;
                follower.group().publish(me, position);
            }
        });
        log
    }

    pub(crate) fn group(&self) -> MutexGuard<'_, ConsensusGroup> {
        self.access.cluster.group.lock()
    }

    /// Returns true if the daemon on `host` rejects this member as removed.
    fn is_rejected_by(&self, host: &SimHost) -> bool {
        self.group().is_rejected(&self.access.host, host)
    }

    fn leader(&self) -> Result<MemberId, ConsensusError> {
        let mut group = self.group();
        let view = group.view(self.me);
        match view.heard_leader(self.me).filter(|_| view.is_serving()) {
            Some(leader) => Ok(leader),
            None if view.contact_at.elapsed() > LEADER_TIMEOUT => Err(ConsensusError::QuorumLost),
            None => Err(ConsensusError::NoLeader),
        }
    }

    fn require_leadership(&self) -> Result<(), ConsensusError> {
        if self.leader() != Ok(self.me) {
            return Err(ConsensusError::NoLeader);
        }
        if self.group().view(self.me).contact_at.elapsed() > CONTACT_LIMIT {
            return Err(ConsensusError::QuorumLost);
        }
        Ok(())
    }

    async fn append(&self, payload: LogPayload) -> Result<Applied, ConsensusError> {
        self.require_leadership()?;
        let (reply, committed) = oneshot::channel();
        // The entries of a deposed leader go nowhere.
        if self.group().leader == Some(self.me) {
            self.group().pending.push_back((payload, reply));
            self.access.cluster.appended.notify_one();
        }
        self.access.host.after(DurableStep::Log);

        let term = self.status().term;
        let leads = || self.require_leadership().is_ok() && self.status().term == term;
        let committed = wait_while(leads, committed).await;
        self.access.wait_for_disk().await;
        committed
            .and_then(Result::ok)
            .ok_or(ConsensusError::Unknown)
    }

    async fn change_roles(
        &self,
        change: impl FnOnce(&mut GroupRoles),
    ) -> Result<(), ConsensusError> {
        if self
            .group()
            .pending
            .iter()
            .any(|(payload, _)| matches!(payload, LogPayload::Roles(_)))
        {
            return Err(ConsensusError::Failed(
                "another change is in progress".to_owned(),
            ));
        }

        let mut roles = GroupRoles::clone(&self.group().committed.roles);
        roles.learners.extend(&roles.voters);
        change(&mut roles);
        roles.learners = &roles.learners - &roles.voters;
        self.append(LogPayload::Roles(roles)).await.map(drop)
    }

    fn hand_over(&self) {
        if let Some(successor) = self.status().successor()
            && self.group().is_confirmed(self.me)
        {
            self.group().elect(successor, |_, _| true);
        }
    }

    async fn read_index(self) -> Result<u64, ConsensusError> {
        loop {
            self.access.delay(2..8).await;
            self.require_leadership()?;
            if self.group().is_confirmed(self.me) {
                return Ok(self.access.cluster.state().index);
            }
            sleep(HEARTBEAT).await;
        }
    }

    async fn applied_to(&self, index: u64) {
        let _ = self
            .applied
            .clone()
            .wait_for(|position| position.state.index >= index)
            .await;
    }

    /// Runs `handle` on the leader, and stops waiting if that loses its role.
    async fn forward<T: Send + 'static, F: Future<Output = T> + Send>(
        &self,
        leader: MemberId,
        handle: impl FnOnce(Self) -> F + Send + 'static,
    ) -> Result<T, CallFailure> {
        let remote = self.of_member(leader);
        let host = Arc::clone(&remote.access.host);
        let caller = self.clone();
        let call = self
            .access
            .cluster
            .network
            .call(&self.access.host, &host, async move {
                if remote.access.daemon.is_dead() || caller.is_rejected_by(&remote.access.host) {
                    return None;
                }
                Some(handle(remote).await)
            });
        wait_while(|| self.leader() == Ok(leader), call)
            .await
            .unwrap_or(Err(CallFailure::Lost))
    }

    fn of_member(&self, id: MemberId) -> Self {
        let mut group = self.group();
        let view = group.view(id);
        let access = HostAccess {
            cluster: Arc::clone(&self.access.cluster),
            host: Arc::clone(&view.host),
            daemon: view.process.clone(),
            clock: Arc::clone(&view.clock),
        };
        Self {
            access,
            me: id,
            applied: view.applied.subscribe(),
        }
    }

    async fn forward_write(
        self,
        leader: MemberId,
        author: Author,
        command: Command,
    ) -> Result<Applied, ConsensusError> {
        if let Err(refused) = entry::may_forward(&self.access.host.name, &author, &command) {
            return Ok(Err(refused));
        }

        let answer = self.forward(leader, |remote| async move {
            (
                remote.write_leading(&author, command).await,
                remote.snapshot().index,
            )
        });
        match answer.await {
            Ok((applied, index)) => {
                let _ = timeout(CONTACT_LIMIT, self.applied_to(index)).await;
                applied
            }
            Err(CallFailure::Refused) => Err(ConsensusError::NoLeader),
            Err(CallFailure::Lost) => Err(ConsensusError::Unknown),
        }
    }
}

/// Waits for `work`, and returns `None` if `condition` stops holding first.
async fn wait_while<T>(condition: impl Fn() -> bool, work: impl Future<Output = T>) -> Option<T> {
    let mut work = std::pin::pin!(work);
    while condition() {
        if let Ok(output) = timeout(HEARTBEAT, &mut work).await {
            return Some(output);
        }
    }
    None
}

#[async_trait]
impl Consensus for SimLog {
    async fn write(&self, author: &Author, command: Command) -> Result<Applied, ConsensusError> {
        let leader = self.leader()?;
        if leader == self.me {
            return self.write_leading(author, command).await;
        }

        // TCP delivers nothing twice, but a sender that retries does.
        let is_retried =
            matches!(author, Author::Member(_)) || matches!(command, Command::Once { .. });
        if is_retried && self.access.cluster.network.misbehaves() {
            let duplicate = self
                .clone()
                .forward_write(leader, author.clone(), command.clone());
            let delay = sleep(self.access.cluster.dice.millis(1..5_000));
            self.access.daemon.start(async {
                delay.await;
                let _ = duplicate.await;
            });
        }
        self.clone()
            .forward_write(leader, author.clone(), command)
            .await
    }

    async fn write_leading(
        &self,
        author: &Author,
        command: Command,
    ) -> Result<Applied, ConsensusError> {
        self.require_leadership()?;
        let state = self.snapshot();
        match members::successor_before(&state, &self.status(), &command) {
            Err(refused) => return Ok(Err(refused)),
            Ok(Some(successor)) => {
                let _ = self
                    .change_members([successor].into(), BTreeSet::new())
                    .await;
                return Err(ConsensusError::NoLeader);
            }
            Ok(None) => {}
        }

        let proposal = Proposal {
            at: self.access.clock.now(),
            author: author.clone(),
            command,
        };
        self.append(LogPayload::Command(Box::new(proposal))).await
    }

    async fn catch_up(&self) -> Result<(), ConsensusError> {
        let leader = self.leader()?;
        let index = if leader == self.me {
            self.clone().read_index().await?
        } else {
            self.forward(leader, Self::read_index)
                .await
                .map_err(|_| ConsensusError::NoLeader)??
        };
        self.applied_to(index).await;
        Ok(())
    }

    fn snapshot(&self) -> Arc<ClusterState> {
        Arc::clone(&self.applied.borrow().state)
    }

    async fn elected_after(&self, term: u64) {
        crate::fakes::consensus::poll_election(self, term).await;
    }

    async fn applied_after(&self, index: u64) {
        self.applied_to(index + 1).await;
    }

    fn status(&self) -> ConsensusStatus {
        self.group().status(self.me)
    }

    async fn add_learner(
        &self,
        member: MemberId,
        _: NodeName,
        _: String,
    ) -> Result<(), ConsensusError> {
        self.change_roles(|roles| roles.learners.extend([member]))
            .await
    }

    async fn change_members(
        &self,
        voters: BTreeSet<MemberId>,
        removed: BTreeSet<MemberId>,
    ) -> Result<(), ConsensusError> {
        if self.status().voters != voters {
            self.change_roles(|roles| roles.voters = voters).await?;
        }
        if !self.status().voters.contains(&self.me) && !removed.contains(&self.me) {
            self.hand_over();
        }
        if !removed.is_empty() {
            self.change_roles(|roles| roles.learners = &roles.learners - &removed)
                .await?;
        }
        Ok(())
    }

    async fn probe_member(&self, address: &str, limit: Duration) -> MemberProbe {
        let HostAccess { cluster, host, .. } = &self.access;
        let other = cluster.host_at(address);
        if !cluster.network.passes(host, &other) || !cluster.network.passes(&other, host) {
            sleep(limit).await;
            MemberProbe::Unanswered
        } else if other.daemon().is_dead() {
            MemberProbe::Refused
        } else {
            MemberProbe::Accepted
        }
    }

    async fn shutdown(&self) {
        self.hand_over();
        self.group().view(self.me).is_shut_down = true;
    }
}

#[async_trait]
impl MemberLog for SimLog {
    async fn ended(&self) -> String {
        let mut has_failed = self.group().view(self.me).has_failed.subscribe();
        let _ = has_failed.wait_for(|has_failed| *has_failed).await;
        "the disk is full".to_owned()
    }

    async fn reseal(&self) -> io::Result<()> {
        self.access.wait_for_disk().await;
        self.access.host.machine.disk.require_room(0)
    }

    fn hears_leader(&self) -> bool {
        self.leader() != Err(ConsensusError::QuorumLost)
    }

    async fn is_revoked_by(&self, address: &str) -> bool {
        let HostAccess { cluster, host, .. } = &self.access;
        let other = cluster.host_at(address);
        let connected = cluster.network.call(host, &other, async { Some(()) }).await;
        connected.is_ok() && self.is_rejected_by(&other)
    }
}
