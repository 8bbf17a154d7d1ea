//! Integration tests of the module `jaco_core::scheduler`.

mod barrier_props;
mod canaries;
mod engine_features;
mod forecast_props;
mod hooks;
mod jobs_props;
mod judge;
mod minimum_replicas_props;
mod node_return_props;
mod one_offs;
mod placement_props;
mod plan_props;
mod pressure_props;
mod relocate_props;
mod replacement_props;
mod restart_conditions;
mod restart_policies;
mod rollback_props;
mod rollout_monitor;
mod rollout_props;
mod rollout_turns;
mod schedules;
mod stale_plan_props;
mod start_failure_props;
mod volume_switches;
mod worker_exits;
