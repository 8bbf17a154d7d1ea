//! Estimates the offset of a host's clock from the leader's, using the timestamps of log entries.
//!
//! Each sample includes the entry's delivery latency, so the fastest of several is the most
//! accurate.

use std::collections::VecDeque;
use std::time::Duration;

use crate::time::Timestamp;

/// Number of recent entries to compare.
const SAMPLES: usize = 20;
/// Entries with equal timestamps normally arrive together. If they keep arriving for longer than
/// this, the log's clock has stalled.
const CLOCK_STALLED_AFTER: Duration = Duration::from_secs(1);
/// Smaller offsets may be delivery latency, and are harmless.
const MAX_OFFSET_SECONDS: i64 = 2;

/// A clock offset estimator, fed with the most recent log entries.
#[derive(Clone, Debug, Default)]
pub struct ClockOffset {
    /// Milliseconds from each entry's timestamp to its arrival.
    samples: VecDeque<i64>,
    /// The timestamp of the newest entry, and its arrival time.
    newest: Option<(Timestamp, Timestamp)>,
}

impl ClockOffset {
    /// Records an entry with timestamp `entry` that arrived at `now`.
    ///
    /// Entry timestamps never decrease. If the leader's clock was set back, they stall until it
    /// catches up, and the samples are discarded.
    pub fn take(&mut self, entry: Timestamp, now: Timestamp) {
        if let Some((newest, at)) = self.newest
            && newest == entry
        {
            if now.since(at) > CLOCK_STALLED_AFTER {
                self.samples.clear();
            }
            return;
        }
        self.newest = Some((entry, now));
        let millis = |time: Timestamp| i64::try_from(time.0).unwrap_or(i64::MAX);
        self.samples.push_back(millis(now) - millis(entry));
        if self.samples.len() > SAMPLES {
            self.samples.pop_front();
        }
    }

    /// Returns the seconds by which the host's clock is ahead of the leader's, or negative if it is
    /// behind. Returns zero if the offset is harmless or there are too few samples.
    pub fn seconds(&self) -> i64 {
        let least = self.samples.iter().min().copied();
        let seconds = least.filter(|_| self.samples.len() == SAMPLES).unwrap_or(0) / 1_000;
        if seconds.abs() < MAX_OFFSET_SECONDS {
            0
        } else {
            seconds
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn log_latency_is_not_clock_skew(
            delays in prop::collection::vec(0..60_000u64, SAMPLES - 1),
            ahead in -100..100i64,
        ) {
            let mut offset = ClockOffset::default();
            let mut entry = 1_700_000_000_000i64;
            let arrives = |entry: i64, delay| Timestamp((entry + ahead * 1_000) as u64 + delay);
            // The last entry arrives quickly.
            for delay in delays.into_iter().chain([5]) {
                prop_assert_eq!(offset.seconds(), 0, "too few samples");
                entry += 1_000;
                offset.take(Timestamp(entry as u64), arrives(entry, delay));
            }
            let offset_seconds = offset.seconds();
            let is_right = match offset_seconds {
                0 => ahead.abs() <= MAX_OFFSET_SECONDS,
                _ => ahead.abs() >= MAX_OFFSET_SECONDS && (offset_seconds - ahead).abs() <= 1,
            };
            prop_assert!(is_right, "{offset_seconds} for {ahead}");
            // The leader's clock is set back, so entry timestamps stall.
            for delay in 70_000..70_100 {
                offset.take(Timestamp(entry as u64), arrives(entry, delay));
                prop_assert_eq!(offset.seconds(), 0);
            }
        }
    }
}
