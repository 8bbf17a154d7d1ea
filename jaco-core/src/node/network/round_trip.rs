//! The round trip between two nodes: how `jaco network check` shows it, and when it is too long.
//!
//! `make bench NAME=slow-links` measures what the limit is based on.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::view::check::CheckRow;

pub use crate::codec::messages::checks::{add_to, of_row};

/// The longest supported round trip between two nodes.
pub const MAX_ROUND_TRIP: Duration = Duration::from_millis(200);

/// Returns the pairs of nodes whose round trip exceeds the limit.
pub(crate) fn too_long(rows: &[CheckRow]) -> BTreeMap<[&str; 2], Duration> {
    // Both nodes measure the same path. The shorter result has less of their own load in it.
    let mut pairs: BTreeMap<[&str; 2], Duration> = BTreeMap::new();
    for row in rows {
        let Some(round_trip) = of_row(row) else {
            continue;
        };
        let mut pair = [row.node.as_str(), row.target.as_str()];
        pair.sort_unstable();

        let shortest = pairs.entry(pair).or_insert(round_trip);
        *shortest = round_trip.min(*shortest);
    }

    pairs.retain(|_, round_trip| *round_trip > MAX_ROUND_TRIP);
    pairs
}
