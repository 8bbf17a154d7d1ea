//! Runs every loop and background task of the daemon, and restarts the daemon if one crashes.
//!
//! The whole process restarts because loops share state, which a panic may have left inconsistent.
//! The rules are in `jaco_core::node::health::supervision`.

mod faults;
mod monitor;
mod reconciler;
mod tasks;
#[cfg(test)]
mod tests;

pub use monitor::{StopReason, Supervisor};
pub(crate) use monitor::{report_progress, without_deadline};
pub(crate) use reconciler::{LoopSpec, Reads, Reconciler, Wake};
pub(crate) use tasks::TaskSet;
