//! The responses of the last seconds.

use std::collections::VecDeque;
use std::time::Duration;

use crate::ingress::response_samples::ErrorCount;
use crate::time::Timestamp;

const LENGTH: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct RecentResponses {
    samples: VecDeque<(Timestamp, ErrorCount)>,
    /// The first and the latest error since a time of [`LENGTH`] without any.
    streak: Option<(Timestamp, Timestamp)>,
}

impl RecentResponses {
    /// Adds the responses of one collection, and forgets older ones.
    pub(super) fn add(&mut self, count: ErrorCount, now: Timestamp) {
        // Samples from the future were taken before the clock was set back.
        self.samples
            .retain(|(at, _)| *at <= now && now.since(*at) < LENGTH);
        if self.count().errors == 0 {
            self.streak = None;
        }

        self.samples.push_back((now, count));
        if count.errors > 0 {
            self.streak = Some((self.streak.map_or(now, |(first, _)| first), now));
        }
    }

    pub(super) fn count(&self) -> ErrorCount {
        let mut sum = ErrorCount::default();
        for (_, count) in &self.samples {
            sum.add(*count);
        }

        sum
    }

    /// Returns the time for which errors have kept coming.
    pub(super) fn failing_for(&self) -> Duration {
        self.streak
            .map_or(Duration::ZERO, |(first, last)| last.since(first))
    }
}
