//! The input and the result of a check.

use jaco_core::cluster::{Applied, ClusterState, Proposal};

/// The description of a violated invariant.
pub(crate) type Broken = String;

/// One committed entry, with the states around it.
pub(crate) struct Commit<'a> {
    pub(crate) proposal: &'a Proposal,
    pub(crate) applied: &'a Applied,
    pub(crate) before: &'a ClusterState,
    pub(crate) after: &'a ClusterState,
}

macro_rules! hold {
    ($holds:expr, $($why:tt)+) => {
        if !$holds {
            return Err(format!($($why)+));
        }
    };
}
pub(crate) use hold;
