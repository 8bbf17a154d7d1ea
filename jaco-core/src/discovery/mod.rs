//! The DNS names that a node serves on each bridge. See `docs/concepts/networking.md`.
//!
//! [`zones()`] builds the tables whenever the state changes, and [`Zones::answer`] answers queries
//! from them.
//!
//! Invariants (`tests/node/network/dns_props.rs`): only serving replicas are returned; a replica
//! cannot resolve names of another deployment, or of a network that it is not attached to; every
//! form of a name has the same addresses; the reverse name of an address resolves back to it.

mod answer;
pub mod forward;
pub mod resolv_conf;
mod zone;

pub use answer::{DnsAnswer, QueryKind, Question, TTL};
pub use zone::{Zones, zones};
