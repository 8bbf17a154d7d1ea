//! The clock and the random source of this machine.

use std::sync::LazyLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use aws_lc_rs::rand;
use jaco_core::ports::{Clock, Ids};
use jaco_core::time::{SteadyTime, Timestamp};
use parking_lot::Mutex;

/// The host's wall clock, with short-lived jumps filtered out.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let clock = Timestamp(u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
        static STEADY: LazyLock<(Instant, Mutex<SteadyTime>)> =
            LazyLock::new(|| (Instant::now(), Mutex::default()));
        let (started, steady) = &*STEADY;
        let mut steady = steady.lock();
        steady.read(clock, started.elapsed())
    }
}

/// The operating system's cryptographic random source.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemIds;

impl Ids for SystemIds {
    fn fill(&self, bytes: &mut [u8]) {
        rand::fill(bytes).expect("the OS random number generator works");
    }
}
