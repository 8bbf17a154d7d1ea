//! User-facing views of the state, as pure functions of a snapshot.
//!
//! Tables and JSON output are built from the same types. Field names are stable: adding one is
//! compatible, but renaming one is not (`jaco-core/tests/view/json_shapes.rs`).

pub mod audit;
pub mod backup;
pub mod brief;
pub mod cert;
pub mod changes;
pub mod check;
pub mod cluster;
pub mod commits;
pub mod deployment;
pub mod dns_records;
pub mod doctor;
pub(crate) mod domain_reach;
pub mod engine_features;
pub mod exposure;
pub(crate) mod failing_routes;
pub mod file;
pub mod floating;
pub mod image;
#[doc(hidden)]
pub mod image_transfer;
pub mod image_updates;
pub mod keys;
pub mod log_sources;
pub mod logs;
pub mod losses;
pub mod network;
#[doc(hidden)]
pub mod node_loss;
pub mod one_off;
pub mod plan;
pub mod previews;
#[doc(hidden)]
pub mod progress;
pub mod promotion;
pub mod receipt;
pub mod receiver;
pub mod recovery;
pub mod registry;
pub mod replica;
pub mod revision_diff;
pub mod rollback;
pub mod rollout;
pub mod route;
mod route_rules;
mod service_progress;
pub mod slow_paths;
pub mod source_commits;
pub(crate) mod source_problems;
pub mod sources;
pub mod status;
pub(crate) mod status_rows;
#[doc(hidden)]
pub mod stopping;
pub mod top;
mod unreadable;
pub mod usage_history;
pub mod variables;
pub mod verdict;
pub mod volume;
pub mod volume_copies;
pub mod waiting;

pub use changes::{Change, changes};
