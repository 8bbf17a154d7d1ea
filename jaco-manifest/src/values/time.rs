//! Time as data. Nothing here reads a clock: the caller passes in every timestamp.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Span, SpanRelativeTo};

use crate::as_text;

// The text of a timestamp is converted as a civil time, because the range of `jiff::Timestamp` ends
// a day before the latest time that a state may have stored.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
/// The time that is written for all that have no four-digit year.
const END_OF_TIME: DateTime = DateTime::constant(9999, 12, 31, 23, 59, 59, 0);

/// An instant, in milliseconds since the Unix epoch. Serialized as RFC 3339 in UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Returns the time elapsed since `earlier`, or zero if `earlier` is not in the past.
    pub fn since(self, earlier: Timestamp) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// Parses an RFC 3339 time. Returns `None` if it is invalid or before the epoch.
    pub fn parse(text: &str) -> Option<Self> {
        let pieces = Pieces::parse(text).ok()?;
        let local = pieces.date().to_datetime(pieces.time()?);
        let offset = i128::from(pieces.to_numeric_offset()?.seconds());

        u64::try_from(local.duration_since(EPOCH).as_millis() - offset * 1_000)
            .ok()
            .map(Self)
    }

    /// Converts to a timestamp of `jiff`, if that has the range.
    pub fn to_jiff(self) -> Option<jiff::Timestamp> {
        jiff::Timestamp::from_millisecond(i64::try_from(self.0).ok()?).ok()
    }

    /// Converts from a timestamp of `jiff` that is not before 1970.
    pub fn from_jiff(at: jiff::Timestamp) -> Option<Self> {
        u64::try_from(at.as_millisecond()).ok().map(Self)
    }
}

/// Returns the time zone with exactly this IANA name. Its rules are compiled in, not the host's.
pub fn time_zone(name: &str) -> Option<TimeZone> {
    let zone = TimeZoneDatabase::bundled().get(name).ok();
    zone.filter(|zone| zone.iana_name() == Some(name))
}

impl Add<Duration> for Timestamp {
    type Output = Timestamp;

    fn add(self, by: Duration) -> Timestamp {
        let millis = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        Timestamp(self.0.saturating_add(millis))
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Timestamp;

    fn sub(self, by: Duration) -> Timestamp {
        let millis = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        Timestamp(self.0.saturating_sub(millis))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let in_utc = EPOCH.checked_add(Duration::from_millis(self.0));
        f.pad(&format!("{}Z", in_utc.unwrap_or(END_OF_TIME)))
    }
}

as_text!(Timestamp, "not an RFC 3339 time");

/// Formats a duration for display, in the largest unit that is still precise enough.
pub fn format_duration(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..=119 => format!("{seconds} s"),
        seconds @ ..=7_199 => format!("{} min", seconds / 60),
        seconds @ ..=172_799 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Parses a duration as people type it, such as `90s`, `1h30m` or `2 days`. A day has 24 hours.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // jiff would read `14:30:00` as a duration too.
    let span: Span = text.parse().ok().filter(|_| !text.contains(':'))?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;

    duration.try_into().ok()
}

/// Maximum drift between the wall clock and the monotonic clock between two readings, in
/// milliseconds.
const MAX_DRIFT_MILLIS: i64 = 1_000;
/// Time for which the wall clock must stay at a new offset before a jump is accepted.
const JUMP_ACCEPTED_AFTER: Duration = Duration::from_secs(60);

/// A clock that filters out temporary jumps of the wall clock. It normally follows the wall clock,
/// and advances monotonically during a jump.
#[derive(Clone, Debug, Default)]
pub struct SteadyTime {
    /// The offset from the process's uptime to the wall clock, in milliseconds.
    offset: Option<i64>,
    /// The offset that the wall clock jumped to, and the uptime at which it did.
    jump: Option<(i64, Duration)>,
}

impl SteadyTime {
    /// Returns the filtered time, given the wall clock `clock` and the process's uptime `running`.
    pub fn read(&mut self, clock: Timestamp, running: Duration) -> Timestamp {
        let millis = i64::try_from(running.as_millis()).unwrap_or(i64::MAX);
        let shown = i64::try_from(clock.0).unwrap_or(i64::MAX) - millis;
        let is_near = |offset: i64| (shown - offset).abs() <= MAX_DRIFT_MILLIS;
        let offset = *self.offset.get_or_insert(shown);
        self.jump = match self.jump {
            _ if is_near(offset) => None,
            Some((to, at)) if is_near(to) => Some((shown, at)),
            _ => Some((shown, running)),
        };
        let is_accepted = |(_, at): &(i64, Duration)| running - *at >= JUMP_ACCEPTED_AFTER;
        if self.jump.is_none() || self.jump.as_ref().is_some_and(is_accepted) {
            self.offset = Some(shown);
            self.jump = None;
        }
        let offset = self.offset.unwrap_or(shown);
        Timestamp(u64::try_from(offset.saturating_add(millis)).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regression_temporary_clock_jump_is_ignored() {
        let mut time = SteadyTime::default();
        let base = 1_700_000_000_000;
        let mut at = |second: u64, ahead: u64| {
            let clock = Timestamp(base + (second + ahead) * 1000);
            time.read(clock, Duration::from_secs(second)).0 - base
        };
        for second in 0..200 {
            let ahead = if (50..70).contains(&second) { 3600 } else { 0 };
            assert_eq!(at(second, ahead), second * 1000);
        }
        // A jump that persists is a correction, and is accepted.
        let later: Vec<u64> = (200..300).map(|second| at(second, 3600)).collect();
        assert_eq!(later[0], 200_000);
        assert_eq!(later[99], (299 + 3600) * 1000);
    }

    #[test]
    fn timestamp_round_trips_through_text() {
        for millis in [0, 1, 999, 1_700_000_000_123] {
            let moment = Timestamp(millis);
            assert_eq!(Timestamp::parse(&moment.to_string()), Some(moment));
        }
    }

    #[test]
    fn stored_text_of_a_timestamp_is_stable() {
        for (millis, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (1_700_000_000_120, "2023-11-14T22:13:20.12Z"),
            (253_402_300_799_000, "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(Timestamp(millis).to_string(), text);
            assert_eq!(Timestamp::parse(text), Some(Timestamp(millis)));
        }
        assert_eq!(Timestamp(u64::MAX).to_string(), "9999-12-31T23:59:59Z");
    }

    #[test]
    fn duration_may_have_several_units() {
        for (text, seconds) in [
            ("0s", 0),
            ("1h30m", 5_400),
            ("7d", 604_800),
            ("1w", 604_800),
        ] {
            assert_eq!(parse_duration(text), Some(Duration::from_secs(seconds)));
        }
        for text in ["", "10", "-5m", "1 month", "14:30:00"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn malformed_timestamp_is_rejected() {
        assert_eq!(Timestamp::parse("yesterday"), None);
        assert_eq!(Timestamp::parse("1960-01-01T00:00:00Z"), None);
    }
}
