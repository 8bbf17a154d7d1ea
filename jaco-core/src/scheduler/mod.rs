//! The scheduler, which decides where replicas run and when they are replaced or stopped.
//!
//! The leader calls `decide` with the cluster state and the time, and commits the returned steps as
//! one raft entry. The scheduler does no IO. Steps change only the state; each node then starts or
//! removes its containers and reports the result, which leads to the next plan. All progress is in
//! the state, so a new leader continues a rollout where the old one stopped.
//!
//! To follow a plan, read these modules in order:
//!
//! 1. `planner` skips converged deployments, and rebalances if there is nothing else to do.
//! 2. `plan` orders the services of one deployment.
//! 3. `service` retires, restarts and places the replicas of one service, and returns its
//!    `Blocker`, which the verdict shows.
//! 4. `crate::placement` chooses their nodes.
//! 5. `floor` drops the steps that would take a service below its minimum. It shares no code with
//!    the planner, so that one bug cannot affect both.
//!
//! Other modules handle particular cases:
//!
//! | modules | subject |
//! |---|---|
//! | `drain`, `rebalance`, `pressure` | moves off draining, crowded and overloaded nodes |
//! | `timetable`, `one_off` | scheduled runs and one-off commands |
//! | `explain` | `jaco why` |
//!
//! # Invariants
//!
//! - No plan takes a service below its minimum of `replicas - parallelism`.
//! - A stateful replica is never placed away from its data.
//! - `Planner` is only a cache: one that has seen earlier states plans the same as a new one.
//!
//! `tests/scheduler/plan_props.rs` checks these rules.
//!
//! # Example: replacing a replica
//!
//! A stateless service has one replica, and an apply changes its image. The replacement starts
//! first:
//!
//! | the state shows | step | effect |
//! |---|---|---|
//! | an outdated replica | `Place` | a node starts the new container |
//! | the new replica is starting | none | the old one keeps serving |
//! | the new replica is ready to take over | `Drain` | nodes stop routing to the old one |
//! | no live node routes to the old one or uses it | `Stop` | its node removes the container |
//! | the old replica has stopped | `Forget` | its record is dropped |
//!
//! `barrier` bounds the wait before `Stop`. `rollout` decides whether the update has completed or
//! failed, and ends it with `EndRollout` or `RollBack`.

pub mod barrier;
pub(crate) mod blocker;
pub(crate) mod canary;
mod converged;
mod deployment_plan;
pub mod drain;
pub mod explain;
pub mod floor;
mod hooks;
pub mod judge;
mod one_off;
pub(crate) mod order;
pub mod plan;
pub mod planner;
mod pressure;
mod rebalance;
mod rollout;
mod service;
mod ties;
mod timetable;
mod traces;
mod turns;
mod waiting;
mod wake;

pub use order::update_notices;
pub use planner::{Planner, plan};

use crate::cluster::command::Step;
use crate::cluster::state::ClusterState;
use crate::time::Timestamp;

/// Returns the steps to commit: the plan, minus any that would take a service below its minimum.
pub fn decide(planner: &mut Planner, state: &ClusterState, now: Timestamp) -> Vec<Step> {
    floor::guard(state, planner.plan(state, now), now)
}
pub use traces::traced_services;
