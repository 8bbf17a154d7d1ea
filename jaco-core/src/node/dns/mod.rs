//! DNS: what a node answers on each bridge, and to whom (spec 07, DNS).
//!
//! [`zones()`] prepares the tables whenever the state changes; [`Zones::answer`] answers a question
//! from them.
//!
//! Invariants (`tests/dns_props.rs`): only serving replicas are named; a replica learns no name
//! of another deployment, nor of a network that it is not attached to; every form of a name has
//! the same addresses; what an address is called leads back to it.

mod answer;
mod zone;

pub use answer::{Answer, DnsAnswer, Kind, QueryKind, Question, TTL};
pub use zone::{Zones, zones};
