//! Tests ingress response counters: differences, sums across nodes and latency percentiles.

use jaco_core::cluster::traffic::{BUCKET_ENDS, BUCKETS, Responses};
use proptest::prelude::*;

fn responses() -> impl Strategy<Value = Responses> {
    let durations = prop::collection::vec(0..50_u64, BUCKETS);
    (durations, 0..50_u64).prop_map(|(durations, errors)| Responses {
        durations: durations.try_into().unwrap(),
        errors,
    })
}

#[test]
fn decreasing_counters_are_resets() {
    let mut before = Responses::default();
    before.durations[2] = 7;
    let mut now = Responses::default();
    now.durations[2] = 3;
    assert_eq!(now.since(&before), now);
}

proptest! {
    #[test]
    fn difference_inverts_addition(before in responses(), more in responses()) {
        let mut now = before;
        now.add(&more);
        prop_assert_eq!(now.since(&before), more);
        prop_assert_eq!(now.count(), before.count() + more.count());
    }

    #[test]
    fn percentile_lies_in_the_right_bucket(
        served in responses(),
        percent in 1..=100_u64,
    ) {
        let Some(told) = served.percentile(percent) else {
            prop_assert_eq!(served.count(), 0);
            return Ok(());
        };
        let end = |bucket: usize| BUCKET_ENDS.get(bucket).copied().unwrap_or(u64::MAX);
        let below = (0..BUCKETS).filter(|&bucket| end(bucket) < told);
        let below: u64 = below.map(|bucket| served.durations[bucket]).sum();
        prop_assert!(below * 100 < served.count() * percent);
        let upto = (0..BUCKETS).find(|&bucket| told <= end(bucket)).unwrap();
        // Count all buckets up to this one. The unbounded last bucket is reported with the bound of
        // the one before it.
        let upto = if told == BUCKET_ENDS[BUCKETS - 2] { BUCKETS - 1 } else { upto };
        let all: u64 = served.durations[..=upto].iter().sum();
        prop_assert!(all * 100 >= served.count() * percent);
        prop_assert!(served.percentile(percent.saturating_sub(1).max(1)) <= Some(told));
    }
}
