//! Clocks that tests control.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jaco_core::ports::Clock;
use jaco_core::time::Timestamp;

/// A clock that stands still until a test changes it.
#[derive(Debug, Default)]
pub struct FakeClock(AtomicU64);

impl FakeClock {
    /// Creates a clock that is set to `now`.
    pub fn at(now: Timestamp) -> Self {
        Self(AtomicU64::new(now.0))
    }

    /// Sets the time, forwards or backwards.
    pub fn set(&self, now: Timestamp) {
        self.0.store(now.0, Ordering::SeqCst);
    }

    /// Advances the time by a duration.
    pub fn advance(&self, by: Duration) {
        self.set(self.now() + by);
    }
}

impl Clock for FakeClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.0.load(Ordering::SeqCst))
    }
}

/// A clock that follows tokio's, which tests can pause.
#[derive(Debug)]
pub struct TokioClock {
    start: Timestamp,
    started_at: tokio::time::Instant,
}

impl TokioClock {
    /// Creates a clock that runs from `start`.
    pub fn starting_at(start: Timestamp) -> Self {
        let started_at = tokio::time::Instant::now();
        Self { start, started_at }
    }
}

impl Clock for TokioClock {
    fn now(&self) -> Timestamp {
        self.start + self.started_at.elapsed()
    }
}
