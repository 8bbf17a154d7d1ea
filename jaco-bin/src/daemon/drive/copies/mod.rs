//! Copy driver: runs this node's backups, test restores, standby copies and transfers.

mod capture;
mod commands;
mod copier;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::node::intervals::{COPY_INTERVAL, LOCK_INTERVAL, REPOSITORY_SWEEP_INTERVAL};
use jaco_core::volumes::standby::Outages;
use jaco_core::volumes::tasks::{CopyTask, IncomingVolume, due, incoming};
use tokio::time::Instant;

pub(super) use copier::Copier;

use crate::daemon::services::snapshot_store::CopyError;
use crate::daemon::supervisor::{
    LoopSpec, Reads, Reconciler, Supervisor, TaskSet, without_deadline,
};

pub(super) struct CopyLoop {
    copier: Arc<Copier>,
    tasks: TaskSet<u64>,
    /// The running tasks, by their key in `tasks`.
    running: BTreeMap<u64, CopyTask>,
    last_key: u64,
    outages: Outages,
    started_at: Instant,
    swept_at: Instant,
}

impl CopyLoop {
    pub(super) fn new(supervisor: &Arc<Supervisor>, copier: Copier) -> Self {
        Self {
            copier: Arc::new(copier),
            tasks: TaskSet::new(supervisor, "volume_copy"),
            running: BTreeMap::new(),
            last_key: 0,
            outages: Outages::default(),
            started_at: Instant::now(),
            swept_at: Instant::now(),
        }
    }

    /// Releases or removes the volumes of transfers that have ended.
    async fn settle_incoming(&self, state: &ClusterState) -> Result<(), CopyError> {
        let copier = &self.copier;
        for (volume, (deployment, transfer)) in copier.locks.incoming() {
            let mut running = self.running.values().flat_map(CopyTask::names);
            match incoming(state, &copier.member.name, (&deployment, &volume), transfer) {
                IncomingVolume::Arrived => {}
                IncomingVolume::Abandoned if !running.any(|it| it == volume) => {
                    without_deadline(copier.helpers.discard(&volume)).await?;
                }
                IncomingVolume::Abandoned | IncomingVolume::Loading => continue,
            }
            copier.locks.set_incoming(&volume, None)?;
        }
        Ok(())
    }

    fn start_due(&mut self, state: &ClusterState) {
        let member = &self.copier.member;
        for task in due(state, &member.name, member.clock.now()) {
            if !self.running.values().any(|it| it.conflicts_with(&task)) {
                self.last_key += 1;
                self.running.insert(self.last_key, task.clone());
                // No deadline: a copy has its own.
                let run = without_deadline(Arc::clone(&self.copier).run(task));
                self.tasks.spawn(self.last_key, run);
            }
        }
    }
}

#[async_trait]
impl Reconciler for CopyLoop {
    const SPEC: LoopSpec = LoopSpec {
        reads: Reads::CurrentState,
        min_interval: LOCK_INTERVAL,
        ..LoopSpec::new("volume_copies", "runtime")
    };
    type Error = CopyError;

    async fn woken(&mut self) {
        self.tasks.finished().await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, CopyError> {
        self.running
            .retain(|key, _| self.tasks.busy().contains(key));
        let settled = self.settle_incoming(state).await;
        self.start_due(state);
        let (copier, running) = (&self.copier, self.started_at.elapsed());
        for (deployment, event) in self.outages.due(state, &copier.member.name, running) {
            copier.member.write(copier.report(&deployment, event)).await;
        }
        if self.swept_at.elapsed() >= REPOSITORY_SWEEP_INTERVAL {
            self.swept_at = Instant::now();
            without_deadline(copier.repositories.sweep()).await?;
        }
        let mut deployments = state.deployments.values();
        let is_idle =
            state.volume_copies.is_default() && deployments.all(|it| it.spec().policies.is_empty());
        settled.map(|()| {
            if is_idle {
                REPOSITORY_SWEEP_INTERVAL
            } else {
                COPY_INTERVAL
            }
        })
    }
}
