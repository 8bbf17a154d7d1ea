//! Paces work that a node repeats in the background, and decides when its failure is reported.

use std::fmt::Display;
use std::time::Duration;

use crate::backoff::Backoff;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(120));
/// The number of consecutive failures that the restart of another node does not explain.
const REPORTED_FAILURES: u32 = 2;
/// Maximum length of a reported reason, in characters.
const MAX_REASON: usize = 300;

/// The attempts at one piece of work. All times are monotonic.
#[derive(Debug, Default)]
pub struct RecurringWork {
    next_at: Duration,
    failures: u32,
    reason: String,
}

impl RecurringWork {
    /// Returns true if the next attempt should begin.
    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.next_at
    }

    /// Records an attempt. After a success, the next is due in `interval`.
    pub fn record(&mut self, outcome: Result<(), impl Display>, interval: Duration, now: Duration) {
        let Err(error) = outcome else {
            self.failures = 0;
            self.next_at = now + interval;
            return;
        };

        self.failures = self.failures.saturating_add(1);
        self.next_at = now + BACKOFF.delay(self.failures);
        self.reason = error.to_string().chars().take(MAX_REASON).collect();
    }

    /// Returns true unless the last attempt has failed.
    pub fn has_succeeded(&self) -> bool {
        self.failures == 0
    }

    /// Returns the reason for the last failure, once there were several in a row.
    pub fn lasting_failure(&self) -> Option<&str> {
        (self.failures >= REPORTED_FAILURES).then_some(&self.reason)
    }
}
