//! Adds and removes nodes, chooses the voters, and rotates keys. See `docs/concepts/cluster.md`.
//!
//! | modules | subject |
//! |---|---|
//! | `admission`, `attempts` | the names and versions of joining hosts, and their throttling |
//! | `group`, `voters`, `voter_label` | the raft group, and which nodes vote |
//! | `vouching`, `fork` | members that a stale node does not know, and diverged histories |
//! | `keys` | the rotation of keys, and node certificates |
//! | `recover`, `restore` | a cluster that has lost its majority, or all of its nodes |
//!
//! # States
//!
//! A node joins as a learner, and is `Joining` until its first report. It is then `Ready`, unless
//! it is draining or unreachable, or its Docker or its firewall has failed. Only a removal ends
//! that.
//!
//! # Invariants
//!
//! - No two nodes share a member ID or a mesh address (`cluster::invariants`).
//! - No unfinished replica and no volume is recorded on a node that has been removed.

pub mod admission;
pub mod attempts;
pub(crate) mod decide;
pub mod fork;
pub mod group;
pub mod keys;
pub mod recover;
pub mod restore;
pub mod view;
pub mod voter_label;
pub mod voters;
pub mod vouching;
