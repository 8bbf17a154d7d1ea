//! The round trip between two nodes: how `jaco network check` shows it, and when it is too long.
//!
//! `make bench NAME=slow-links` measures what the limit is based on.

use std::collections::BTreeMap;
use std::time::Duration;

use super::view::check::CheckRow;

/// The longest supported round trip between two nodes.
pub const MAX_ROUND_TRIP: Duration = Duration::from_millis(200);

/// Adds the round trip to the row of a mesh check.
pub fn add_to(row: &mut CheckRow, round_trip: Duration) {
    let millis = round_trip.as_secs_f64() * 1_000.0;

    row.detail += &format!(", round trip {millis:.1} ms");
    row.round_trip_micros = u64::try_from(round_trip.as_micros()).ok();
}

/// Returns the pairs of nodes whose round trip exceeds the limit.
pub(crate) fn too_long(rows: &[CheckRow]) -> BTreeMap<[&str; 2], Duration> {
    // Both nodes measure the same path. The shorter result has less of their own load in it.
    let mut pairs: BTreeMap<[&str; 2], Duration> = BTreeMap::new();
    for row in rows {
        let Some(round_trip) = row.round_trip_micros.map(Duration::from_micros) else {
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
