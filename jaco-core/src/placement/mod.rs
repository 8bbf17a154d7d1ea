//! Chooses the node for the next replica, and explains why the others were rejected. See
//! `docs/concepts/placement.md`.
//!
//! Invariants (`tests/scheduler/placement_props.rs`): only eligible nodes are chosen; `spread`
//! keeps a service's per-node counts within one of each other while capacity allows; `hosts` puts
//! at most one replica on a host; no node's reservations exceed its capacity; placement is
//! deterministic; a replica with volumes is placed where they are
//! (`tests/volumes/volumes_props.rs`).

mod filter;
mod occupancy;
pub(crate) mod place;
mod sidecars;
mod together;
pub mod volume_group;

pub(super) use filter::is_equally_eligible;
pub(crate) use filter::static_rejection;
pub use filter::{Rejection, reject};
pub use occupancy::{Occupancy, PlacementRequest};
pub use place::place;

pub(super) use place::{is_misplaced, place_at, place_despite_drain, verdicts};

pub(crate) use filter::excluded;
