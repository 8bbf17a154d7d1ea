//! Pair driver: looks after the primaries and the synchronous standbys on this node. See
//! `jaco_core::volumes::sync_pair`.

mod agent;
mod primary;
mod standby;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::sync_pair::SyncEvent;
use jaco_core::id::ReplicaId;
use jaco_core::node::health::intervals::{COPY_INTERVAL, RESYNC_INTERVAL};
use jaco_core::volumes::overdue_pair;
use jaco_core::volumes::sync_pair::watch::{PairMember, PairRole, members};

use crate::supervisor::{LoopSpec, Reads, Reconciler, TaskSet, without_deadline};
use agent::PairAgent;

pub(super) use agent::PairServices;

pub(super) struct PairLoop {
    pub(super) services: Arc<PairServices>,
    pub(super) agents: TaskSet<ReplicaId>,
}

#[async_trait]
impl Reconciler for PairLoop {
    const SPEC: LoopSpec = LoopSpec {
        // An old state could make a primary stop waiting for a standby that may take over.
        reads: Reads::CurrentState,
        waits_for_upgrade: true,
        ..LoopSpec::new("sync_pairs", "runtime")
    };
    type Error = Infallible;

    async fn woken(&mut self) {
        self.agents.finished().await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.services.member;
        let mut deployments = state.deployments.values();
        if member.consensus.fork().is_some()
            || deployments.all(|deployment| deployment.sync_pairs.is_empty())
        {
            return Ok(RESYNC_INTERVAL);
        }

        for own in members(state, &member.name) {
            if !self.agents.busy().contains(&own.replica) {
                let replica = own.replica.clone();
                self.agents.spawn(
                    replica,
                    without_deadline(run(Arc::clone(&self.services), own)),
                );
            }
        }

        if member.consensus.status().is_leader()
            && let Some(volume) = overdue_pair(state, member.clock.now())
        {
            self.services.report(&volume, 0, SyncEvent::Overdue).await;
        }
        Ok(COPY_INTERVAL)
    }
}

/// Looks after a container for as long as it has its role.
async fn run(services: Arc<PairServices>, own: PairMember) {
    let member = &services.member;
    let obsolete = member.until(|state| !members(state, &member.name).contains(&own));

    let agent = PairAgent::new(&services, &own);
    let work = async {
        match own.role {
            PairRole::Primary => primary::run(agent).await,
            PairRole::Standby => standby::run(agent).await,
        }
    };
    tokio::select! {
        biased;
        () = obsolete => {}
        never = work => match never {},
    }
}
