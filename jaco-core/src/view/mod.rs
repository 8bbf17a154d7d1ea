//! User-facing views of the state, as pure functions of a snapshot.
//!
//! Tables and JSON output are built from the same types. Field names are stable: adding one is
//! compatible, but renaming one is not (`jaco-core/tests/view/json_shapes.rs`).
//!
//! Most modules are named after a command or a resource. The main exceptions are:
//!
//! | modules | subject |
//! |---|---|
//! | `verdict` | the health of a deployment |
//! | `progress`, `waiting` | the progress of a rollout, and the end of `--wait` |
//! | `changes`, `revision_diff` | the diff of a deploy, and the diff between two revisions |
//! | `log_sources` | the containers and archives that `jaco logs` reads |
//! | `failing_routes` | routes that respond with server errors |
//! | `node_loss` | advice for a lost node |
//! | `stopping` | `jaco stop` and `jaco start` |
//! | `receipt` | the responses that confirm a change |

pub mod audit;
pub mod backup;
pub mod brief;
pub mod cert;
pub mod changes;
pub mod check;
pub mod cluster;
pub mod deployment;
pub mod dns_records;
pub mod doctor;
pub(crate) mod domain_reach;
pub mod engine_features;
pub mod evacuation;
pub mod exposure;
pub(crate) mod failing_routes;
pub mod file;
pub mod floating;
pub mod history;
pub mod image;
#[doc(hidden)]
pub mod image_transfer;
pub mod image_updates;
pub mod keys;
pub mod log_sources;
pub mod logs;
pub mod network;
#[doc(hidden)]
pub mod node_loss;
pub mod one_off;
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
pub mod usage_history;
pub mod variables;
pub mod verdict;
pub mod volume;
pub mod volume_copies;
pub mod waiting;

pub use changes::{Change, changes};
