//! The times of files.

use std::time::Duration;

use jiff::Timestamp;
use rustix::fs::{Timespec, Timestamps};
use serde::{Deserialize, Serialize};

/// An upper bound for the resolution of the kernel's clock for file times.
const TICK: Duration = Duration::from_millis(20);
/// The first and the last second that can be stored: the years 1 to 9998.
const MIN_SECONDS: i64 = -62_135_596_800;
const MAX_SECONDS: i64 = 253_370_764_799;
const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// A time since the Unix epoch.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct FileTime {
    seconds: i64,
    /// Never negative, even before the epoch.
    nanos: i64,
}

impl FileTime {
    pub(super) fn new(seconds: i64, nanos: i64) -> Self {
        let seconds = seconds.clamp(MIN_SECONDS, MAX_SECONDS);
        Self { seconds, nanos }
    }

    /// Returns the whole seconds since the epoch, or zero for an earlier time.
    pub(crate) fn unix_seconds(self) -> u64 {
        self.seconds.try_into().unwrap_or_default()
    }

    pub(crate) fn now() -> Self {
        Timestamp::now().into()
    }

    pub(crate) fn from_rfc3339(text: &str) -> Option<Self> {
        text.parse::<Timestamp>().ok().map(Self::from)
    }

    pub(crate) fn to_rfc3339(self) -> String {
        self.timestamp().to_string()
    }

    /// Returns the times to set on a file. Reading changes the access time, so it is not copied.
    pub(crate) fn to_timestamps(self) -> Timestamps {
        let time = Timespec {
            tv_sec: self.seconds,
            tv_nsec: self.nanos,
        };

        Timestamps {
            last_access: time,
            last_modification: time,
        }
    }

    /// Returns the distance from now, in either direction.
    pub(crate) fn age(self) -> Duration {
        Timestamp::now()
            .duration_since(self.timestamp())
            .unsigned_abs()
    }

    /// Returns the time within which two changes can get this same time.
    pub(crate) fn resolution(self) -> Duration {
        // Some file systems store only seconds.
        TICK + Duration::from_secs((self.nanos == 0).into())
    }

    /// Waits until a change gets a later time than this one.
    pub(crate) fn wait_until_past(self) {
        std::thread::sleep(self.resolution().saturating_sub(self.age()));
    }

    /// Returns true if this is `wanted`, as far as every file system can store that.
    pub(crate) fn represents(self, wanted: Self) -> bool {
        let fits_everywhere = i32::try_from(wanted.seconds).is_ok();
        let is_truncated = self.seconds == wanted.seconds && self.nanos == 0;
        self == wanted || is_truncated || !fits_everywhere
    }

    fn timestamp(self) -> Timestamp {
        let nanos = i128::from(self.seconds) * NANOS_PER_SECOND + i128::from(self.nanos);
        Timestamp::from_nanosecond(nanos).unwrap_or_default()
    }
}

impl From<Timestamp> for FileTime {
    fn from(time: Timestamp) -> Self {
        let nanos = time.as_nanosecond();
        let seconds = nanos.div_euclid(NANOS_PER_SECOND);
        Self::new(seconds as i64, nanos.rem_euclid(NANOS_PER_SECOND) as i64)
    }
}
