//! A timer for a driver's periodic check of the host, which detects changes made by other programs.
//! State changes do not reset it.

use std::time::Duration;

use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use tokio::time::Instant;

pub(super) struct Resync {
    last: Instant,
}

impl Resync {
    pub(super) fn new() -> Self {
        Self {
            last: Instant::now(),
        }
    }

    /// Returns the time until the next check.
    pub(super) fn left(&self) -> Duration {
        RESYNC_INTERVAL.saturating_sub(self.last.elapsed())
    }

    /// Returns true once per interval.
    pub(super) fn is_due(&mut self) -> bool {
        let is_due = self.left().is_zero();
        if is_due {
            self.last = Instant::now();
        }
        is_due
    }
}
