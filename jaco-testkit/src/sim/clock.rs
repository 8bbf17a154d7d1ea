//! The clock of a host, which may be wrong, and the time that its daemon makes of it.

use std::time::Duration;

use jaco_core::time::{SteadyTime, Timestamp};

/// Milliseconds a step.
pub(super) const STEP_MILLIS: u64 = 200;

/// How far clocks may be ahead of the slowest, in milliseconds.
pub(super) const SKEWS: [usize; 4] = [1, 1_000, 10_000, 90_000];

/// How far a clock leaps, and for how many steps.
const LEAP: Duration = Duration::from_secs(3_600);
const LEAP_STEPS: u64 = 100;

/// The right time.
pub fn truth(step: u64) -> Timestamp {
    Timestamp(2_000_000 + step * STEP_MILLIS)
}

/// A host's clock.
#[derive(Clone, Debug, Default)]
pub struct HostClock {
    /// How far it is ahead for good.
    pub ahead: Duration,
    leaps_until: u64,
    /// When the daemon started.
    started: u64,
    time: SteadyTime,
}

impl HostClock {
    /// The daemon's time.
    pub fn now(&mut self, step: u64) -> Timestamp {
        let leap = if step < self.leaps_until {
            LEAP
        } else {
            Duration::ZERO
        };
        let running = Duration::from_millis((step - self.started) * STEP_MILLIS);
        self.time.read(truth(step) + self.ahead + leap, running)
    }

    /// Shows an hour more, and comes back after 20 s. One that does so all the time would be
    /// believed in the end.
    pub fn leap(&mut self, step: u64) {
        if step >= self.leaps_until + LEAP_STEPS {
            self.leaps_until = step + LEAP_STEPS;
        }
    }

    /// A new daemon knows of no earlier time. No clock leaps while it starts.
    pub fn restart(&mut self, step: u64) {
        *self = Self {
            ahead: self.ahead,
            started: step,
            ..Self::default()
        };
        self.now(step);
    }
}
