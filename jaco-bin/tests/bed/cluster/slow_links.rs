//! A cluster whose hosts are far apart.

use std::time::Duration;

use jaco_core::network::view::check::NetworkCheck;
use jaco_testkit::bed::{SOON, poll_ok, poll_until};

use crate::support::{bed, leader, voters};

/// Longer than the interval of heartbeats.
const ROUND_TRIP: Duration = Duration::from_millis(150);

#[test]
fn distant_leader_can_be_kept_from_voting() {
    let bed = bed("distant", 3);
    bed.form_cluster().unwrap();
    poll_until(SOON, "all nodes vote", || voters(&bed) == Some(3)).unwrap();
    bed.slow_down(ROUND_TRIP, 0.0).unwrap();

    let checked = poll_ok(SOON, "all checks pass", || {
        bed.host(1).jaco_json(&["network", "check"])
    });
    let checked: NetworkCheck = serde_json::from_value(checked.unwrap()).unwrap();
    let measured = checked
        .checks
        .iter()
        .filter_map(|row| row.round_trip_micros);
    let delayed = measured.filter(|measured| Duration::from_micros(*measured) > ROUND_TRIP / 2);
    assert_eq!(delayed.count(), 6, "{checked:?}");

    let first = poll_ok(SOON, "there is a leader", || {
        leader(&bed).ok_or_else(|| anyhow::anyhow!("no leader"))
    });
    let first = bed.host(first.unwrap());
    let label = |change: &str| {
        let words = ["node", "label", &first.name(), change];
        poll_ok(SOON, "the label changes", || first.jaco_text(&words)).unwrap();
    };

    label("jaco.voter=false");
    poll_until(SOON, "another node is the only voter", || {
        voters(&bed) == Some(1) && leader(&bed).is_some_and(|index| index != first.index())
    })
    .unwrap();

    label("jaco.voter=true");
    poll_until(SOON, "all nodes vote again", || voters(&bed) == Some(3)).unwrap();
}
