//! The scheduler, which runs on the leader. [`plan()`] returns the steps for one raft entry.

pub mod barrier;
mod converged;
mod deployment_plan;
pub mod drain;
pub mod explain;
pub mod floor;
pub mod forecast;
mod one_off;
mod order;
pub mod placement;
mod plan;
pub mod planner;
mod pressure;
mod rebalance;
mod relocate;
pub mod restart;
mod rollout;
mod service;
mod timetable;
mod traces;
pub(crate) mod turns;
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
