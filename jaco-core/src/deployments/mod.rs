//! Creates, changes and deletes deployments. See `docs/adr/0051-releases-and-operations.md`.
//!
//! Every change makes a revision. The scheduler then replaces the replicas that differ from it.
//!
//! | modules | subject |
//! |---|---|
//! | `rules` | the refusals that come before a change: rights, conflicts and limits |
//! | `inheritance` | the settings that new files take over from what runs |
//! | `losses` | the changes that need consent, because they drop data or open access |
//! | `decide` | applies, scales, deletions, secrets, variables, jobs and the scheduler's steps |
//! | `rollouts` | the stages of an update |
//! | `way_back` | rollbacks, restores and `undelete` |
//! | `previews`, `sources` | copies of a deployment for a branch, and deploys from git |
//! | `view` | plans, history and differences |
//!
//! # States
//!
//! | state | begins with | ends with |
//! |---|---|---|
//! | running | the first apply, or `jaco undelete` | `jaco delete` |
//! | deleting | `jaco delete` | the removal of its last replica |
//! | deleted | that removal | an apply, `jaco undelete`, or a week's time |
//!
//! # Invariants
//!
//! - A refused change leaves no trace, and `jaco plan` refuses what `jaco deploy` would.
//! - A deployment keeps each revision that it refers to (`cluster::invariants`).
//! - A deletion removes no volume.

pub mod decide;
pub mod inheritance;
pub mod losses;
pub mod named_services;
pub mod postgres;
pub mod previews;
pub mod rebuilt;
pub mod rollouts;
pub mod rules;
pub mod sources;
pub mod view;
pub mod way_back;
