//! Property: for any stop timeout, a container gets its grace period and the stop is bounded.

use std::time::Duration;

use jaco_core::node::containers::stop_timing::StopTiming;
use proptest::prelude::*;

proptest! {
    #[test]
    fn stop_timeout_is_grace_period_plus_margin(
        stop_timeout in proptest::option::of(any::<i64>()),
    ) {
        let ending = StopTiming::of(stop_timeout);
        let asked = stop_timeout.and_then(|seconds| u64::try_from(seconds).ok());
        let grace = asked.map_or(Duration::from_secs(10), Duration::from_secs);
        prop_assert_eq!(ending.grace, grace);
        prop_assert_eq!(ending.limit, grace + Duration::from_secs(20));
    }
}
