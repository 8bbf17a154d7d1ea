//! Scheduler driver: on the leader, plans and commits the next steps for each new state.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::command::Step;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::node::health::intervals::{
    self, PLAN_DEBOUNCE, REPORT_RETRY_AFTER, RESYNC_INTERVAL,
};
use jaco_core::ports::{Measured, Meter};
use jaco_core::scheduler::{Planner, decide, traced_services};
use serde_json::json;
use tokio::time::Instant;

use super::responses::SharedEvidence;
use crate::config::Config;
use crate::member::LocalMember;
use crate::ports::Tracer;
use crate::supervisor::{LoopSpec, Reads, Reconciler, Wake};

pub(super) struct SchedulerLoop {
    pub(super) member: LocalMember,
    pub(super) config: Arc<Config>,
    pub(super) meter: Arc<dyn Meter>,
    pub(super) tracer: Arc<dyn Tracer>,
    pub(super) planner: Planner,
    pub(super) evidence: Arc<SharedEvidence>,
}

#[async_trait]
impl Reconciler for SchedulerLoop {
    const SPEC: LoopSpec = LoopSpec {
        // A leader that restarts within its term may not yet have applied its own commits.
        reads: Reads::CurrentState,
        wake: Wake::TimerStateChangeOrElection,
        debounce: PLAN_DEBOUNCE,
        waits_for_upgrade: true,
        ..LoopSpec::new("scheduler", "scheduler")
    };
    type Error = Infallible;

    async fn woken(&mut self) {
        self.evidence.changed.notified().await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.member;
        let status = member.consensus.status();
        let now = member.clock.now();
        if !status.is_leader() {
            return Ok(RESYNC_INTERVAL);
        }

        if state.led_term != status.term || state.is_ahead_of(now) {
            announce(member, &self.config, status.term).await;
            return Ok(REPORT_RETRY_AFTER);
        }

        let started = Instant::now();
        // Plan on a blocking thread, because a large plan would delay raft heartbeats.
        let basis = Arc::clone(state);
        let mut planner = std::mem::take(&mut self.planner);
        let work = move || (decide(&mut planner, &basis, now), planner);
        let (steps, planner) = member
            .executor
            .unblock(work)
            .await
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        self.planner = planner;
        let steps = self.evidence.judge.lock().review(state, steps, now);

        if !steps.is_empty() {
            commit(member, &*self.tracer, state, steps).await;
        }

        let doubts = self.evidence.judge.lock().changed_doubts(state);
        for command in doubts {
            member.write_as_leader(command).await;
        }

        self.meter.record(Measured::Reconcile(started.elapsed()));
        Ok(intervals::wait(self.planner.due(now), now))
    }
}

/// Commits a plan and logs its steps.
async fn commit(member: &LocalMember, tracer: &dyn Tracer, state: &ClusterState, steps: Vec<Step>) {
    let traced = traced_services(state, &steps, member.clock.now());
    let _spans: Vec<_> = traced
        .into_iter()
        .map(|((deployment, service), trace)| tracer.plan_span(deployment, service, trace))
        .collect();

    let command = Command::Schedule {
        after: state.index,
        steps: steps.clone(),
    };
    if member.write_as_leader(command).await {
        for step in &steps {
            tracing::info!(subsystem = "scheduler", "scheduled {}", json!(step));
        }
    }
}

/// Commits that this node is the leader, along with the settings that the leader controls. Once
/// this entry is applied, all earlier entries have been applied too.
async fn announce(member: &LocalMember, config: &Config, term: u64) {
    tracing::info!(subsystem = "raft", term, "became leader");
    member
        .write_as_leader(Command::Lead {
            node: member.name.clone(),
            term,
            ipam_pool: config.ipam_pool,
            mesh_pool: config.mesh_pool,
            audit_retention: config.audit_retention,
        })
        .await;
}
