//! Keeps A and AAAA records on the nodes that serve. See `docs/adr/0057-dns-records.md`.
//!
//! # Invariants
//!
//! - A name changes only if it is free, or has this cluster's mark and only its addresses, or an
//!   admin has just adopted it.
//! - A name with a route never loses its last address.
//! - Each name and address is in the log before it is at the provider, so a new leader can finish
//!   or undo any change.
//!
//! # Example: a host dies
//!
//! 1. The leader marks `n3` unreachable. Three seconds later, [`ZoneFollower::due`] returns a
//!    [`ZoneGoal`] without its address.
//! 2. The driver reads the names of the goal from the provider. [`ZonePlan::new`] compares them
//!    with the goal.
//! 3. The driver commits [`ZonePlan::claim`], which a former leader cannot, and makes the changes.
//! 4. It reads and plans again. [`ZonePlan::outcome`] reports each remaining change as a failure.

mod challenge_check;
mod damping;
mod follower;
mod goal;
mod lookups;
mod plan;
mod record_set;

pub use challenge_check::ChallengeCheck;
pub use follower::{ZoneFollower, active_zones};
pub use goal::ZoneGoal;
pub use lookups::{DomainLookup, DomainSurvey};
pub use plan::ZonePlan;
pub use record_set::{RecordSet, RecordSetChange, RecordSetKind};

pub use crate::cluster::dns_zones::{DnsAction, DnsNameState, ZoneAddresses};
