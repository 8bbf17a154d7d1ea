//! Reports how a deployment is doing, and when a command that waits for it may end.
//!
//! Everything here renders the [`verdict`], which is computed from the state and never stored.
//!
//! | modules | subject |
//! |---|---|
//! | `overview`, `replica` | `jaco status` and `jaco why` |
//! | `progress`, `waiting` | the progress of a change, and the end of `--wait` |
//! | `page_checks` | the front pages, which must answer after going back |
//! | `node_loss`, `source_problems` | advice for a lost node, and for a git source that is stuck |
//! | `tag_checks`, `image_updates` | watched tags, which wait for a good verdict |
//!
//! Invariant (`tests/view/verdicts.rs`): no two reports disagree about a deployment.

pub mod image_updates;
pub mod node_loss;
pub mod overview;
pub mod page_checks;
pub mod progress;
pub mod replica;
mod service_progress;
pub(crate) mod source_problems;
pub(crate) mod status_rows;
pub mod tag_checks;
pub mod variables;
pub mod verdict;
pub mod waiting;
