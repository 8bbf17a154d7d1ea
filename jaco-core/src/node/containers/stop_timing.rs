//! The timeouts for stopping a container.

use std::time::Duration;

/// Docker's default grace period, for containers that set none.
const DEFAULT_GRACE: Duration = Duration::from_secs(10);
/// Extra time that Docker gets after the grace period. It ends with a kill, which is immediate
/// unless something hangs.
const STOP_TIMEOUT_MARGIN: Duration = Duration::from_secs(20);

/// The timeouts for stopping one container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopTiming {
    /// The time between the stop signal and the kill. `pre_stop` hooks get the same time.
    pub grace: Duration,
    /// The time after which the stop is abandoned and the container is removed by force.
    pub limit: Duration,
}

impl StopTiming {
    /// Derives the timeouts from a container's stop timeout, in seconds as Docker reports it. A
    /// negative value would wait indefinitely and block drains, so it is replaced by the default.
    pub fn of(stop_timeout: Option<i64>) -> Self {
        let grace = stop_timeout.and_then(|seconds| u64::try_from(seconds).ok());
        let grace = grace.map_or(DEFAULT_GRACE, Duration::from_secs);
        Self {
            grace,
            limit: grace.saturating_add(STOP_TIMEOUT_MARGIN),
        }
    }
}
