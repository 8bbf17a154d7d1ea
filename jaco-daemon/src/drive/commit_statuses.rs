//! Commit status driver: on the leader, reports the state of each source's commits to its forge.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::deployments::sources::forge::StatusAttempts;
use jaco_core::id::DeploymentName;
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::ports::{ControlPlane, Webhook};
use jaco_core::use_cases::forges;

use crate::member::LocalMember;
use crate::supervisor::{LoopSpec, Reconciler, TaskSet};

pub(super) struct CommitStatusLoop {
    pub(super) member: LocalMember,
    pub(super) control_plane: Arc<dyn ControlPlane>,
    pub(super) webhook: Arc<dyn Webhook>,
    pub(super) attempts: StatusAttempts,
    pub(super) tasks: TaskSet<DeploymentName>,
}

#[async_trait]
impl Reconciler for CommitStatusLoop {
    const SPEC: LoopSpec = LoopSpec {
        // A state that lasts less than this is not worth a request.
        min_interval: Duration::from_secs(1),
        waits_for_upgrade: true,
        ..LoopSpec::new("commit_statuses", "scheduler")
    };
    type Error = Infallible;

    async fn woken(&mut self) {
        self.tasks.finished().await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        if !self.member.consensus.status().is_leader() {
            return Ok(RESYNC_INTERVAL);
        }

        let is_busy = |name: &DeploymentName| self.tasks.busy().contains(name);
        for update in self.attempts.due(state, self.member.clock.now(), is_busy) {
            let member = self.member.clone();
            let (plane, webhook) = (Arc::clone(&self.control_plane), Arc::clone(&self.webhook));

            self.tasks.spawn(update.deployment.clone(), async move {
                let outcome = forges::report(&*plane, &*webhook, update).await;
                member.write_as_leader(outcome).await;
            });
        }
        Ok(RESYNC_INTERVAL)
    }
}
