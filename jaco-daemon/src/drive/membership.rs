//! Membership driver: on the leader, keeps the raft group in sync with the members in the state.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::queries::failure_detection::{self, HOST_PROBE_TIMEOUT};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::members::group as members;
use jaco_core::members::group::{CaughtUp, MembershipAction};
use jaco_core::node::health::intervals::{
    MEMBERSHIP_INTERVAL, RESYNC_INTERVAL, STEADY_MEMBERSHIP_INTERVAL,
};
use jaco_core::ports::consensus::ConsensusStatus;

use crate::member::LocalMember;
use crate::supervisor::{LoopSpec, Reconciler, Wake, without_deadline};

pub(super) struct MembershipLoop {
    pub(super) member: LocalMember,
    pub(super) unreachable_after: Duration,
    pub(super) caught_up: CaughtUp,
}

#[async_trait]
impl Reconciler for MembershipLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::TimerStateChangeOrElection,
        min_interval: MEMBERSHIP_INTERVAL,
        // A removed leader still has to leave the raft group.
        is_halted_at_removal: false,
        ..LoopSpec::new("membership", "cluster")
    };
    type Error = Infallible;

    async fn prepare(&mut self) {
        tracing::info!(subsystem = "cluster", "membership reconciler started");
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let status = self.member.consensus.status();
        if !status.is_leader() {
            self.caught_up = CaughtUp::default();
            return Ok(RESYNC_INTERVAL);
        }

        let now = self.member.clock.now();
        self.caught_up.update(&status, now);
        let actions = members::plan(state, &status, &self.caught_up, self.unreachable_after, now);
        if actions.is_empty() && members::is_steady(&status) {
            return Ok(STEADY_MEMBERSHIP_INTERVAL);
        }

        for action in actions {
            // A membership change blocks until a quorum is reachable.
            without_deadline(execute(&self.member, action)).await;
        }

        self.find_lost_hosts(&status).await;
        Ok(MEMBERSHIP_INTERVAL)
    }
}

impl MembershipLoop {
    /// Probes silent nodes, and marks those as unreachable whose hosts do not answer.
    async fn find_lost_hosts(&self, status: &ConsensusStatus) {
        let consensus = &self.member.consensus;
        let state = self.member.state();
        let suspects = failure_detection::suspects(&state, status, self.unreachable_after);
        let probes = suspects
            .iter()
            .map(|node| consensus.probe_member(&node.cluster_address, HOST_PROBE_TIMEOUT));
        let probes = futures::future::join_all(probes).await;

        for (node, probe) in suspects.into_iter().zip(probes) {
            if failure_detection::is_lost(node, &consensus.status(), probe) {
                let action = MembershipAction::SetCondition {
                    node: node.name.clone(),
                    condition: NodeCondition::Unreachable,
                };
                without_deadline(execute(&self.member, action)).await;
            }
        }
    }
}

async fn execute(member: &LocalMember, action: MembershipAction) {
    let done = match action {
        MembershipAction::AddLearner {
            member: id,
            node,
            address,
        } => {
            tracing::info!(subsystem = "cluster", %node, "adding member to the raft group");
            member.consensus.add_learner(id, node, address).await
        }
        MembershipAction::ChangeVoters {
            voters,
            promoted,
            removed,
        } => {
            for node in promoted {
                tracing::info!(subsystem = "cluster", %node, "promoting nonvoter to voter");
            }
            member.consensus.change_members(voters, removed).await
        }
        MembershipAction::SetCondition { node, condition } => {
            let command = Command::NodeCondition {
                node: node.clone(),
                condition,
            };
            // Log only on success, because a leader without a quorum retries indefinitely.
            if member.write_as_leader(command).await {
                tracing::info!(subsystem = "cluster", %node, ?condition, "node condition changed");
            }
            Ok(())
        }
    };

    if let Err(error) = done {
        tracing::debug!(subsystem = "cluster", %error, "membership change failed; retrying");
    }
}
