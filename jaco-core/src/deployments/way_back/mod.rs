//! Every way back: rollbacks with or without data, restores of volumes or of a deployment,
//! `undelete`, and the automatic return after a failed or aborted update.
//!
//! | module | subject |
//! |---|---|
//! | `target` | resolves an order into a release and the transfers of its data |
//! | `forward` | adds the current protection to that release |
//! | `rotations` | finds the secrets that are newer than that data |
//! | `plan` | describes the result, under an ID that changes with it |
//! | `decide` | checks and commits it |
//! | `reverts` | the automatic return, which pauses the rollout where an order is refused |
//!
//! # Invariants
//!
//! - An order is one log entry, so it is accepted or refused as a whole.
//! - Code and data go back. Protection does not, unless the order asks for the old values.
//!
//! `tests/cluster/way_back.rs` checks both.
//!
//! # Example
//!
//! | revision | cause | image | `KEY` | `/admin` |
//! |---|---|---|---|---|
//! | 1 | apply | 1 | old | open |
//! | 2 | apply | 2 | new | has a login |
//! | 3 | rollback to 1 | 1 | new | has a login |
//! | 4 | rollback to 1, with `--old-values` | 1 | old | open |

pub(crate) mod decide;
mod forward;
mod logins;
pub mod plan;
pub(crate) mod reverts;
mod rotations;
pub(crate) mod target;
