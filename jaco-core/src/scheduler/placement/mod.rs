//! Placement: which node takes the next replica, and why not the others (spec 05, Placement).
//!
//! Invariants (`tests/placement_props.rs`): only eligible nodes are chosen; `spread` keeps the
//! counts of a service within one of each other while capacity allows; `hosts` puts at most
//! one replica on a host; no node's reservations exceed its capacity; equal input gives equal
//! output; a replica with volumes goes where they are (`tests/volumes_props.rs`).

mod filter;
mod occupancy;
mod place;

pub(super) use filter::is_equally_eligible;
pub(crate) use filter::standing;
pub use filter::{Rejection, reject};
pub use occupancy::{Demand, Occupancy};
pub use place::place;
pub(super) use place::{is_misplaced, place_at, verdicts};
