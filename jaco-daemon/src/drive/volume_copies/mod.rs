//! Copy driver: runs this node's backups, test restores, standby copies and transfers, and archives
//! the write-ahead logs of its databases.

mod backup;
mod capture;
mod commands;
mod copier;
mod idle_workers;
mod leftovers;
mod overdue;
mod scrub;
mod slots;
mod stage;
mod standby;
mod wal_archiver;
mod wal_replay;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::volume_copies::CopyEvent;
use jaco_core::id::ReplicaId;
use jaco_core::node::health::intervals::{
    COPY_INTERVAL, LOCK_INTERVAL, REPOSITORY_SWEEP_INTERVAL, RESYNC_INTERVAL,
};
use jaco_core::placement::volume_group::VolumeGroup;
use jaco_core::volumes::failover::StrandedGroups;
use jaco_core::volumes::standby::{Outages, scrub_delay};
use jaco_core::volumes::tasks::{CopyTask, due};
use jaco_core::volumes::wal_archive;
use tokio::time::Instant;

use crate::services::copy_error::CopyError;
use crate::supervisor::{LoopSpec, Reads, Reconciler, Supervisor, TaskSet, without_deadline};

pub(super) use copier::Copier;
pub(super) use slots::WorkerSlots;

/// The keys of the periodic checks.
const VOLUME_CHECK: &str = "volumes";
const STANDBY_CHECK: &str = "standby copies";

pub(super) struct CopyLoop {
    copier: Arc<Copier>,
    tasks: TaskSet<u64>,
    checks: TaskSet<&'static str>,
    archivers: TaskSet<ReplicaId>,
    /// The running tasks, by their key in `tasks`.
    running: BTreeMap<u64, CopyTask>,
    last_key: u64,
    outages: Outages,
    stranded: StrandedGroups,
    started_at: Instant,
    swept_at: Instant,
}

impl CopyLoop {
    pub(super) fn new(supervisor: &Arc<Supervisor>, copier: Copier) -> Self {
        Self {
            copier: Arc::new(copier),
            tasks: TaskSet::new(supervisor, "volume_copy"),
            checks: TaskSet::new(supervisor, "volume_check"),
            archivers: TaskSet::new(supervisor, "wal_archive"),
            running: BTreeMap::new(),
            last_key: 0,
            outages: Outages::default(),
            stranded: StrandedGroups::default(),
            started_at: Instant::now(),
            swept_at: Instant::now(),
        }
    }

    /// Begins the automatic promotions that are this node's to decide.
    async fn promote(&mut self, state: &ClusterState) {
        let member = &self.copier.member;
        let running = self.started_at.elapsed();
        for (deployment, event) in self.outages.due(state, &member.name, running) {
            member.write(member.copy_report(&deployment, event)).await;
        }

        for handover in self.stranded.due(state, &member.name, running) {
            let writers = self
                .copier
                .guard
                .has_writers(&handover.volumes, &handover.containers);
            if writers.await == Ok(false) {
                let (deployment, _) = &handover.volumes[0];
                member
                    .write(member.copy_report(deployment, handover.event))
                    .await;
            }
        }
    }

    /// On the leader, abandons the transfers that have kept a service stopped for too long.
    async fn abandon_overdue(&self, state: &ClusterState) {
        let member = &self.copier.member;
        if !member.consensus.status().is_leader() {
            return;
        }

        for (id, transfer) in Vec::from_iter(state.volume_copies.overdue(member.clock.now())) {
            let event = CopyEvent::Overdue { transfer: id };
            member
                .write(member.copy_report(&transfer.deployment, event))
                .await;
        }
    }

    /// Starts the checks of volumes and standby copies. Each ends with the wait for its next round.
    fn start_checks(&mut self) {
        if !self.checks.busy().contains(VOLUME_CHECK) {
            let volumes = Arc::clone(&self.copier.volumes);
            self.checks.spawn(
                VOLUME_CHECK,
                without_deadline(async move {
                    volumes.cleaned_up().await;
                    if let Err(error) = volumes.check_all().await {
                        tracing::debug!(subsystem = "runtime", %error, "failed to check volumes");
                    }
                    tokio::time::sleep(RESYNC_INTERVAL).await;
                }),
            );
        }

        if !self.checks.busy().contains(STANDBY_CHECK) {
            let repositories = Arc::clone(&self.copier.repositories);
            self.checks.spawn(
                STANDBY_CHECK,
                without_deadline(async move {
                    let sizes = repositories.scrub().await;
                    tokio::time::sleep(scrub_delay(&sizes)).await;
                }),
            );
        }
    }

    fn start_due(&mut self, state: &ClusterState) {
        let member = &self.copier.member;
        for task in due(state, &member.name, member.clock.now()) {
            if !self
                .running
                .values()
                .any(|running| running.conflicts_with(&task))
            {
                self.last_key += 1;
                self.running.insert(self.last_key, task.clone());
                // No deadline: a copy has its own.
                let run = without_deadline(Arc::clone(&self.copier).run(task));
                self.tasks.spawn(self.last_key, run);
            }
        }

        for task in wal_archive::due(state, &member.name) {
            if !self.archivers.busy().contains(&task.replica) {
                let replica = task.replica.clone();
                let run = wal_archiver::run(Arc::clone(&self.copier), task);
                self.archivers.spawn(replica, without_deadline(run));
            }
        }
    }
}

#[async_trait]
impl Reconciler for CopyLoop {
    const SPEC: LoopSpec = LoopSpec {
        reads: Reads::CurrentState,
        min_interval: LOCK_INTERVAL,
        waits_for_upgrade: true,
        ..LoopSpec::new("volume_copies", "runtime")
    };
    type Error = CopyError;

    async fn woken(&mut self) {
        tokio::select! {
            biased;
            () = self.tasks.finished() => {}
            () = self.checks.finished() => {}
            () = self.archivers.finished() => {}
        }
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, CopyError> {
        if self.copier.member.consensus.fork().is_some() {
            return Ok(RESYNC_INTERVAL);
        }

        self.abandon_overdue(state).await;

        self.running
            .retain(|key, _| self.tasks.busy().contains(key));
        let busy: Vec<&str> = self.running.values().flat_map(CopyTask::names).collect();
        let settled = without_deadline(self.copier.settle_transfers(state, &busy)).await;

        self.start_due(state);
        self.start_checks();
        self.promote(state).await;

        if self.swept_at.elapsed() >= REPOSITORY_SWEEP_INTERVAL {
            self.swept_at = Instant::now();
            without_deadline(self.copier.repositories.report_missing()).await;
            without_deadline(self.copier.repositories.sweep()).await?;
        }

        let mut deployments = state.deployments.values();
        let is_idle = state.volume_copies.is_default()
            && deployments.all(|deployment| VolumeGroup::protected(state, deployment).is_empty());
        settled.map(|()| {
            if is_idle {
                REPOSITORY_SWEEP_INTERVAL
            } else {
                COPY_INTERVAL
            }
        })
    }
}
