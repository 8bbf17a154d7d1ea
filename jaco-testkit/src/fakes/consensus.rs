//! A single-member consensus group that commits immediately.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use futures::channel::oneshot;
use jaco_core::access::Author;
use jaco_core::cluster::{Applied, ClusterState, Command, Proposal};
use jaco_core::id::{MemberId, NodeName};
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::ports::{Clock, Consensus, ConsensusError, MemberLog};
use parking_lot::{Mutex, MutexGuard};

use crate::builders::commit;

/// The real state machine without a log. Tests can make reads and writes fail.
pub struct FakeConsensus {
    clock: Arc<dyn Clock>,
    shared: Mutex<Shared>,
}

struct Shared {
    state: Arc<ClusterState>,
    status: ConsensusStatus,
    failure: Option<ConsensusError>,
    waiting: Vec<(u64, oneshot::Sender<()>)>,
}

impl FakeConsensus {
    /// Creates member 1 as the leader, with this state.
    pub fn leading(state: ClusterState, clock: Arc<dyn Clock>) -> Self {
        let status = ConsensusStatus {
            me: 1,
            leader: Some(1),
            term: 1,
            applied: state.index,
            voters: BTreeSet::from([1]),
            ..ConsensusStatus::default()
        };
        let shared = Shared {
            state: Arc::new(state),
            status,
            failure: None,
            waiting: Vec::new(),
        };
        Self {
            clock,
            shared: Mutex::new(shared),
        }
    }

    /// Sets or clears the error that writes and consistent reads return.
    pub fn set_failure(&self, failure: Option<ConsensusError>) {
        self.shared.lock().failure = failure;
    }

    fn working(&self) -> Result<MutexGuard<'_, Shared>, ConsensusError> {
        let shared = self.shared.lock();
        match &shared.failure {
            Some(failure) => Err(failure.clone()),
            None => Ok(shared),
        }
    }
}

#[async_trait]
impl Consensus for FakeConsensus {
    async fn write(&self, author: &Author, command: Command) -> Result<Applied, ConsensusError> {
        let at = self.clock.now();
        let mut shared = self.working()?;
        let proposal = Proposal {
            at,
            author: author.clone(),
            command,
        };
        let applied = commit(&mut shared.state, &proposal);
        let applied_index = shared.state.index;
        shared.status.applied = applied_index;
        let (woken, waiting) = std::mem::take(&mut shared.waiting)
            .into_iter()
            .partition(|(index, _)| applied_index > *index);
        shared.waiting = waiting;
        drop::<Vec<_>>(woken);
        Ok(applied)
    }

    async fn write_leading(
        &self,
        author: &Author,
        command: Command,
    ) -> Result<Applied, ConsensusError> {
        if !self.working()?.status.is_leader() {
            return Err(ConsensusError::NoLeader);
        }
        self.write(author, command).await
    }

    async fn catch_up(&self) -> Result<(), ConsensusError> {
        self.working().map(drop)
    }

    fn snapshot(&self) -> Arc<ClusterState> {
        Arc::clone(&self.shared.lock().state)
    }

    async fn elected_after(&self, term: u64) {
        poll_election(self, term).await;
    }

    async fn applied_after(&self, index: u64) {
        let (wake, woken) = oneshot::channel();
        {
            let mut shared = self.shared.lock();
            if shared.state.index > index {
                return;
            }
            shared.waiting.push((index, wake));
        }
        // Dropping the sender is the signal.
        let _ = woken.await;
    }

    fn status(&self) -> ConsensusStatus {
        self.shared.lock().status.clone()
    }

    async fn add_learner(
        &self,
        member: MemberId,
        _node: NodeName,
        _address: String,
    ) -> Result<(), ConsensusError> {
        self.working()?.status.learners.insert(member);
        Ok(())
    }

    async fn change_members(
        &self,
        voters: BTreeSet<MemberId>,
        removed: BTreeSet<MemberId>,
    ) -> Result<(), ConsensusError> {
        let status = &mut self.working()?.status;
        let before = std::mem::replace(&mut status.voters, voters);
        status.learners.extend(before);
        status.learners = &(&status.learners - &status.voters) - &removed;
        Ok(())
    }

    async fn shutdown(&self) {
        let mut shared = self.shared.lock();
        shared.failure = Some(ConsensusError::Failed("stopped".to_owned()));
        shared.status.leader = None;
    }
}

/// There is no disk and no other member.
#[async_trait]
impl MemberLog for FakeConsensus {
    async fn ended(&self) -> String {
        std::future::pending().await
    }

    async fn reseal(&self) -> std::io::Result<()> {
        Ok(())
    }

    fn hears_leader(&self) -> bool {
        self.status().leader.is_some()
    }

    async fn is_revoked_by(&self, _: &str) -> bool {
        false
    }
}

/// Implements [`Consensus::elected_after`] for a log that has no events.
pub(crate) async fn poll_election(consensus: &dyn Consensus, term: u64) {
    loop {
        let status = consensus.status();
        if status.is_leader() && status.term > term {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
}
