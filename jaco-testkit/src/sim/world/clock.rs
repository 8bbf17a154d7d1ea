//! The wall clock of a host, which can step and drift, and the time that a daemon derives from it.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::ports::Clock;
use jaco_core::time::{SteadyTime, Timestamp};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::fakes::TokioClock;

/// The true time at the start of a run: 2026-01-01.
pub(crate) const EPOCH: Timestamp = Timestamp(1_767_225_600_000);

pub(crate) struct HostClock {
    truth: TokioClock,
    error: Mutex<ClockError>,
}

#[derive(Default)]
struct ClockError {
    offset_millis: i64,
    /// Milliseconds gained per second since `set_at`.
    drift: i64,
    set_at: Timestamp,
    /// The largest error that any reading has had.
    largest: Duration,
}

impl HostClock {
    pub(crate) fn new() -> Self {
        Self {
            truth: TokioClock::starting_at(EPOCH),
            error: Mutex::default(),
        }
    }

    pub(crate) fn truth(&self) -> Timestamp {
        self.truth.now()
    }

    pub(crate) fn set_error(&self, offset_millis: i64, drift: i64) {
        let mut error = self.error.lock();
        *error = ClockError {
            offset_millis,
            drift,
            set_at: self.truth(),
            largest: error.largest,
        };
    }

    pub(crate) fn largest_error(&self) -> Duration {
        self.error.lock().largest
    }
}

impl Clock for HostClock {
    fn now(&self) -> Timestamp {
        let truth = self.truth();
        let mut error = self.error.lock();
        let millis = error.offset_millis + error.drift * truth.since(error.set_at).as_secs() as i64;
        error.largest = error
            .largest
            .max(Duration::from_millis(millis.unsigned_abs()));
        Timestamp(truth.0.saturating_add_signed(millis))
    }
}

/// The clock of one daemon process, which ignores brief jumps as that of `jacod` does.
pub(crate) struct DaemonClock {
    host: Arc<HostClock>,
    started_at: Instant,
    steady: Mutex<SteadyTime>,
}

impl DaemonClock {
    pub(crate) fn new(host: Arc<HostClock>) -> Self {
        Self {
            host,
            started_at: Instant::now(),
            steady: Mutex::default(),
        }
    }
}

impl Clock for DaemonClock {
    fn now(&self) -> Timestamp {
        self.steady
            .lock()
            .read(self.host.now(), self.started_at.elapsed())
    }
}
