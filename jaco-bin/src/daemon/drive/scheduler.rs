//! Scheduler: on the leader, from each new state to the next steps.

use std::sync::Arc;
use std::time::Instant;

use jaco_core::cluster::command::Step;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::node::intervals::{self, LEADERSHIP_INTERVAL, PLAN_DEBOUNCE};
use jaco_core::ports::Measured;
use jaco_core::scheduler::{Planner, decide, traced_services};
use serde_json::json;

use crate::daemon::member::Member;
use crate::daemon::wiring::{SPANS, continue_trace};

/// Runs for as long as the daemon is a member.
pub(crate) async fn run(member: Arc<Member>) {
    let mut planner = Planner::default();
    // A leader that comes back within its term may lack what it committed itself.
    member.caught_up().await;
    loop {
        let status = member.consensus.status();
        let state = member.state();
        let mut limit = LEADERSHIP_INTERVAL;
        let now = member.clock.now();
        let is_new = state.led_term != status.term || state.is_ahead_of(now);
        if status.is_leader() && is_new {
            announce(&member, status.term).await;
        } else if status.is_leader() {
            let begun = Instant::now();
            // A large plan takes longer than a heartbeat of raft may wait.
            let basis = Arc::clone(&state);
            let work = move || (decide(&mut planner, &basis, now), planner);
            let Ok((steps, used)) = tokio::task::spawn_blocking(work).await else {
                // The daemon is stopping, or the panic was reported on that thread.
                return;
            };
            planner = used;
            if !steps.is_empty() {
                commit(&member, &state, steps).await;
            }
            member.meter.record(Measured::Reconcile(begun.elapsed()));
            limit = intervals::wait(planner.due(now), now);
        }
        member.changed_after(state.index, limit).await;
        tokio::time::sleep(PLAN_DEBOUNCE).await;
    }
}

/// Commits a plan, and logs its steps.
async fn commit(member: &Member, state: &ClusterState, steps: Vec<Step>) {
    let traced = traced_services(state, &steps, member.clock.now());
    let span = |((deployment, service), trace)| {
        let name = format!("scheduler.reconcile.{service}");
        let span = tracing::info_span!(target: SPANS, "reconcile", otel.name = name, %deployment);
        continue_trace(&span, trace);
        span
    };
    let _spans: Vec<_> = traced.into_iter().map(span).collect();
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

/// Commits that this node leads, with the settings that the leader gives. Once that is applied, so
/// is everything that was in the log before.
async fn announce(member: &Member, term: u64) {
    let config = &member.config;
    tracing::info!(subsystem = "raft", term, "this node leads");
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
