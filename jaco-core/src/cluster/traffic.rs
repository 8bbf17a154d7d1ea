//! Recent traffic of a node's ingress: response counts and latencies per route.
//!
//! Latencies are kept as histograms, so that those of several nodes can be summed before a
//! percentile is computed. All values are integers, so every copy of the state is identical.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Upper bounds of the latency buckets, in microseconds. One additional bucket is unbounded.
pub const BUCKET_ENDS: [u64; 15] = [
    250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 10_000_000, 60_000_000,
];

/// The number of latency buckets, including the unbounded one.
pub const BUCKETS: usize = BUCKET_ENDS.len() + 1;

/// The wait after which a client that leaves counts as an error, like a timeout of the ingress.
pub const UNANSWERED_AFTER: Duration = Duration::from_secs(10);

/// Returns true if a request counts as an error because its client has waited in vain.
pub fn is_unanswered(has_client_left: bool, waited: Duration) -> bool {
    has_client_left && waited >= UNANSWERED_AFTER
}

/// Response statistics for one route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Responses {
    /// The number of responses in each latency bucket.
    pub durations: [u64; BUCKETS],
    /// The number of responses with status 500 or above, and of unanswered requests.
    pub errors: u64,
}

/// Response statistics for one node over an interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// The length of the interval.
    pub span: Duration,
    /// Statistics by domain and path. Routes without traffic are omitted.
    pub routes: BTreeMap<String, Responses>,
}

impl Responses {
    /// Returns the total number of responses.
    pub fn count(&self) -> u64 {
        self.durations.iter().copied().fold(0, u64::saturating_add)
    }

    /// Returns the responses since the reading `earlier`. A decreased counter is treated as a
    /// reset.
    pub fn since(&self, earlier: &Self) -> Self {
        let pairs = || self.durations.iter().zip(&earlier.durations);
        if self.errors < earlier.errors || pairs().any(|(now, before)| now < before) {
            return *self;
        }
        let mut rest = *self;
        for (count, before) in rest.durations.iter_mut().zip(&earlier.durations) {
            *count -= before;
        }
        rest.errors -= earlier.errors;
        rest
    }

    /// Adds the responses of another node.
    pub fn add(&mut self, other: &Self) {
        for (count, more) in self.durations.iter_mut().zip(&other.durations) {
            *count = count.saturating_add(*more);
        }
        self.errors = self.errors.saturating_add(other.errors);
    }

    /// Estimates the latency, in microseconds, that `percent` of the responses did not exceed.
    /// Returns `None` if there are no responses.
    pub fn percentile(&self, percent: u64) -> Option<u64> {
        let count = u128::from(self.count());
        // The 1-based rank of the response at this percentile.
        let rank = (count * u128::from(percent))
            .div_ceil(100)
            .clamp(1, count.max(1));
        let (mut below, mut start) = (0, 0);
        for (bucket, held) in self
            .durations
            .iter()
            .map(|held| u128::from(*held))
            .enumerate()
        {
            let end = BUCKET_ENDS.get(bucket).copied().unwrap_or(start);
            if below + held >= rank {
                let part = u128::from(end - start) * (rank - below) / held;
                return Some(start + u64::try_from(part).unwrap_or(0));
            }
            below += held;
            start = end;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_wait_without_response_is_unanswered() {
        assert!(is_unanswered(true, UNANSWERED_AFTER));
        assert!(!is_unanswered(true, UNANSWERED_AFTER / 2));
        assert!(!is_unanswered(false, UNANSWERED_AFTER));
    }
}
