//! The possibly wrong clock of a simulated host, and the time that its daemon derives from it.

use std::time::Duration;

use jaco_core::time::{SteadyTime, Timestamp};

/// The duration of a step in milliseconds.
pub(super) const STEP_MILLIS: u64 = 200;

/// The possible clock offsets from the slowest host, in milliseconds.
pub(super) const SKEWS: [usize; 4] = [1, 1_000, 10_000, 90_000];

/// The size of a clock jump, and its duration in steps.
const LEAP: Duration = Duration::from_secs(3_600);
const LEAP_STEPS: u64 = 100;

/// Returns the true time at a step.
pub fn truth(step: u64) -> Timestamp {
    Timestamp(2_000_000 + step * STEP_MILLIS)
}

/// The clock of one host.
#[derive(Clone, Debug, Default)]
pub struct HostClock {
    /// The permanent offset from the true time.
    pub ahead: Duration,
    leaps_until: u64,
    /// The step at which the daemon started.
    started: u64,
    time: SteadyTime,
}

impl HostClock {
    /// Returns the time that the daemon uses.
    pub fn now(&mut self, step: u64) -> Timestamp {
        let leap = if step < self.leaps_until {
            LEAP
        } else {
            Duration::ZERO
        };
        let running = Duration::from_millis((step - self.started) * STEP_MILLIS);
        self.time.read(truth(step) + self.ahead + leap, running)
    }

    /// Jumps an hour ahead for 20 s. A clock that kept doing this would eventually be trusted.
    pub fn leap(&mut self, step: u64) {
        if step >= self.leaps_until + LEAP_STEPS {
            self.leaps_until = step + LEAP_STEPS;
        }
    }

    /// Resets the daemon's memory of earlier times. A clock never jumps during a start.
    pub fn restart(&mut self, step: u64) {
        *self = Self {
            ahead: self.ahead,
            started: step,
            ..Self::default()
        };
        self.now(step);
    }
}
