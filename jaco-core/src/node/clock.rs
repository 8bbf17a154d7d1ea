//! How far a host's clock is from that of the leader, by the times of log entries as they arrive.
//!
//! An entry is as old as its way was long, so the quickest of several tells the most.

use std::collections::VecDeque;
use std::time::Duration;

use crate::time::Timestamp;

/// Entries that are compared.
const SAMPLES: usize = 20;
/// Entries of one time arrive together; later ones show that the time stands still.
const STANDSTILL: Duration = Duration::from_secs(1);
/// Less may be the entries' way, and harms nothing.
const TOLERATED_SECONDS: i64 = 2;

/// The last entries that arrived.
#[derive(Clone, Debug, Default)]
pub struct ClockOffset {
    /// Milliseconds from the time of an entry to that of its arrival.
    samples: VecDeque<i64>,
    /// The time of the newest entry, and that of its arrival.
    newest: Option<(Timestamp, Timestamp)>,
}

impl ClockOffset {
    /// Takes in an entry of the leader that arrives now.
    ///
    /// The time of entries never goes back. If the leader's clock did, it stands still until that
    /// clock has caught up, and tells nothing.
    pub fn take(&mut self, entry: Timestamp, now: Timestamp) {
        if let Some((newest, at)) = self.newest
            && newest == entry
        {
            if now.since(at) > STANDSTILL {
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

    /// By how many seconds the host's clock is ahead of the leader's, or behind when negative.
    /// Zero while that is harmless, or too few entries have arrived.
    pub fn seconds(&self) -> i64 {
        let least = self.samples.iter().min().copied();
        let seconds = least.filter(|_| self.samples.len() == SAMPLES).unwrap_or(0) / 1_000;
        if seconds.abs() < TOLERATED_SECONDS {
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
        fn the_way_of_entries_is_not_taken_for_a_wrong_clock(
            delays in prop::collection::vec(0..60_000u64, SAMPLES - 1),
            ahead in -100..100i64,
        ) {
            let mut offset = ClockOffset::default();
            let mut entry = 1_700_000_000_000i64;
            let arrives = |entry: i64, delay| Timestamp((entry + ahead * 1_000) as u64 + delay);
            // One of them was quick.
            for delay in delays.into_iter().chain([5]) {
                prop_assert_eq!(offset.seconds(), 0, "too early to tell");
                entry += 1_000;
                offset.take(Timestamp(entry as u64), arrives(entry, delay));
            }
            let told = offset.seconds();
            let is_right = match told {
                0 => ahead.abs() <= TOLERATED_SECONDS,
                _ => ahead.abs() >= TOLERATED_SECONDS && (told - ahead).abs() <= 1,
            };
            prop_assert!(is_right, "{told} for {ahead}");
            // The leader's clock is set back, so that the time of entries stands still.
            for delay in 70_000..70_100 {
                offset.take(Timestamp(entry as u64), arrives(entry, delay));
                prop_assert_eq!(offset.seconds(), 0);
            }
        }
    }
}
