//! Integration tests of the module `jaco_core::cluster`.

mod attempts_props;
mod claims_props;
mod cluster_props;
mod colleagues;
mod completed_writes;
mod crashes;
mod failed_runs;
mod failure_detection;
mod files;
mod floating;
mod keys_props;
mod members_props;
mod pipelines;
mod recover_props;
mod refusals;
mod releases;
mod saved_states;
mod shared_networks;
mod traffic_props;
mod usage_props;
mod voters_props;
mod way_back;
