//! The round trip between two nodes: how `jaco net check` shows it, and when it is too long.
//!
//! `make bench-slow-links` measures what the limit is based on.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::view::check::{CheckKind, CheckRow};

/// The longest supported round trip between two nodes.
pub const MAX_ROUND_TRIP: Duration = Duration::from_millis(200);

/// Precedes the milliseconds at the end of a row's detail. A row has no field for them, because
/// released types keep their shape.
const MARK: &str = ", round trip ";

/// Adds the round trip to the row of a mesh check.
pub fn add_to(row: &mut CheckRow, round_trip: Duration) {
    let millis = round_trip.as_secs_f64() * 1_000.0;
    row.detail = format!("{}{MARK}{millis:.1} ms", row.detail);
}

/// Returns the round trip that a row shows. Rows of failed checks and of older nodes have none.
pub fn of_row(row: &CheckRow) -> Option<Duration> {
    if row.check != CheckKind::Mesh {
        return None;
    }
    let (_, shown) = row.detail.split_once(MARK)?;
    let millis: f64 = shown.strip_suffix(" ms")?.parse().ok()?;
    Duration::try_from_secs_f64(millis / 1_000.0).ok()
}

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
