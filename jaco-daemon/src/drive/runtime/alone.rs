//! The driver for the containers of a node without a leader. See
//! `jaco_core::node::containers::alone`.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::node::containers;
use jaco_core::node::containers::alone::{LoneRestarts, has_data};
use jaco_core::node::containers::report::ReplicaActivity;
use jaco_core::node::health::intervals::ALONE_INTERVAL;
use jaco_core::node::health::supervision::TASK_DEADLINE;
use jaco_core::ports::RuntimeError;
use tokio::time::Instant;

use super::tasks::ReplicaTasks;
use crate::supervisor::{LoopSpec, Reconciler, Wake};

pub(crate) struct AloneLoop {
    pub(crate) tasks: Arc<ReplicaTasks>,
    /// The time at which the leader was lost, and the restarts since.
    pub(crate) outage: Option<(Instant, LoneRestarts)>,
}

#[async_trait]
impl Reconciler for AloneLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        deadline: TASK_DEADLINE,
        ..LoopSpec::new("alone", "runtime")
    };
    type Error = RuntimeError;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, RuntimeError> {
        let tasks = &self.tasks;
        let member = &tasks.member;
        if !member.consensus.status().is_cut_off() {
            self.outage = None;
            return Ok(ALONE_INTERVAL);
        }
        let Some((since, restarts)) = &mut self.outage else {
            self.outage = Some((Instant::now(), LoneRestarts::default()));
            return Ok(ALONE_INTERVAL);
        };

        let is_forked = member.consensus.fork().is_some();
        if is_forked {
            tasks.unnamed.recover(member).await?;
        }

        // A task that finishes during the listing makes its result stale.
        let busy = tasks.shared.local.lock().work.clone();
        let desired = Arc::new(containers::desired(state, &member.name));
        let mut observed = tasks.runtime.observe(&member.cluster()).await?;
        tasks.restarted.read(|record| record.correct(&mut observed));

        for container in observed {
            let replica = &container.replica;
            let wanted = desired.get(replica);
            let mut local = tasks.shared.local.lock();
            if busy.contains_key(replica) || local.work.contains_key(replica) {
                continue;
            }

            if is_forked && wanted.is_none_or(|wanted| has_data(state, wanted)) {
                local
                    .work
                    .insert(replica.clone(), ReplicaActivity::Removing);
                let task = Arc::clone(tasks).remove(replica.clone(), container.id, None);
                tasks
                    .supervisor
                    .spawn_task("container_removal", replica.as_str(), task);
            } else if !is_forked
                && tasks.runtime.can_restart()
                && wanted.is_some_and(|wanted| {
                    restarts.is_due(
                        state,
                        wanted,
                        &container,
                        since.elapsed(),
                        local.watched_since,
                    )
                })
            {
                local
                    .work
                    .insert(replica.clone(), ReplicaActivity::Starting);
                let task = Arc::clone(tasks).start(
                    Arc::clone(&desired),
                    replica.clone(),
                    Some(container.id),
                );
                tasks
                    .supervisor
                    .spawn_task("container_start", replica.as_str(), task);
            }
        }
        Ok(ALONE_INTERVAL)
    }
}
