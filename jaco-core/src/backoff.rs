//! Exponential back-off between attempts.

use std::time::Duration;

/// A delay that doubles with each failure, up to a maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    /// Creates a back-off that starts at `first` and never exceeds `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    /// Returns the delay after `failures` consecutive failures. Both 0 and 1 yield the first delay.
    pub fn delay(self, failures: u32) -> Duration {
        let factor = 2u32.saturating_pow(failures.saturating_sub(1));
        self.first.saturating_mul(factor).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_the_maximum() {
        let backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(60));
        let delays = [0, 1, 2, 3, 4, 5, 33, u32::MAX].map(|n| backoff.delay(n).as_secs());
        assert_eq!(delays, [5, 5, 10, 20, 40, 60, 60, 60]);
    }
}
