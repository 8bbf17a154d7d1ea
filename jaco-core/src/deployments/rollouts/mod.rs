//! Starts, steers and ends rollouts. See `docs/concepts/rollouts.md`.
//!
//! A new revision opens one rollout for each service that it changes. The scheduler replaces the
//! replicas and judges them (`scheduler::rollout`, `scheduler::judge`), and reports the end as a
//! step.
//!
//! | modules | subject |
//! |---|---|
//! | `updates` | the stages of a new revision: snapshot, `pre_start`, canary and `verify` |
//! | `lifecycle` | the start and the end of a rollout |
//! | `job_reruns` | the jobs that run again for a replaced dependency |
//! | `update_actions` | `jaco rollout promote` and `jaco rollout abort` |
//! | `report` | `jaco rollout status` |
//!
//! # States
//!
//! | status | meaning |
//! |---|---|
//! | `InProgress` | replicas are being replaced or watched |
//! | `Completed` | all replicas run the new version |
//! | `Paused` | the update has failed, and waits for an operator |
//! | `RolledBack`, `Aborted` | a later revision has ended the update |
//!
//! # Invariants
//!
//! - Only a report of success passes a stage (`tests/scheduler/hooks.rs`).
//! - A rollback returns only to a release that has served (`tests/cluster/releases.rs`).

pub(crate) mod job_reruns;
pub(crate) mod lifecycle;
pub mod report;
pub(crate) mod update_actions;
pub(crate) mod updates;
