//! Stores the round trip of a mesh check in the detail of its row.

use std::time::Duration;

use crate::view::check::{CheckKind, CheckRow};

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
