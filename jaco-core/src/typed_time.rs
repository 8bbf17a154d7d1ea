//! Parses times as people type them, such as `yesterday 14:30`, `3 March` or `2 hours ago`. See
//! `docs/guides/logs.md`.

use std::time::Duration;

use jiff::ToSpan;
use jiff::civil::{Date, Time};
use jiff::fmt::strtime;
use jiff::tz::TimeZone;

use crate::time::{Timestamp, parse_duration, time_zone};

/// The formats of a date. `03/04/2026` is absent, since it is ambiguous.
const DATES: [&str; 7] = [
    "%Y-%m-%d", "%Y/%m/%d", "%d.%m.%Y", "%d %B %Y", "%d %b %Y", "%B %d %Y", "%b %d %Y",
];

/// The first and the last instant that a text refers to. They differ for a day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypedTime {
    pub first: Timestamp,
    pub last: Timestamp,
}

impl TypedTime {
    /// Parses an RFC 3339 time, an age, a day, a time of day, or a day and a time. It is in
    /// `own_zone` unless it ends with `Z` or an IANA name. An incomplete date is the latest one up
    /// to `now`.
    pub fn parse(text: &str, now: Timestamp, own_zone: TimeZone) -> Option<Self> {
        let text = text.trim();
        if let Some(at) = Timestamp::parse(text).or_else(|| Some(now - age(text)?)) {
            return Some(Self::instant(at));
        }
        let zoned = text.rsplit_once(' ');
        let zoned = zoned.and_then(|(rest, zone)| Some((rest, time_zone(zone)?)));
        let in_utc = || Some((text.strip_suffix(['Z', 'z'])?, TimeZone::UTC));
        let (text, zone) = zoned.or_else(in_utc).unwrap_or((text, own_zone));
        let local = zone.to_datetime(now.to_jiff()?);
        // If daylight saving time skips this hour, the next one is used.
        let at = |date: Date, time: Time| {
            Timestamp::from_jiff(zone.to_timestamp(date.to_datetime(time)).ok()?)
        };
        let text = text.to_lowercase().replace(',', " ");
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        if let Some(date) = day(&text, local.date()) {
            return Some(Self {
                first: at(date, Time::MIN)?,
                last: at(date.tomorrow().ok()?, Time::MIN)? - Duration::from_millis(1),
            });
        }
        let (date, time) = text.rsplit_once([' ', 't']).unwrap_or(("", &text));
        let time = time_of_day(time)?;
        let date = match date {
            "" if time > local.time() => local.date().yesterday().ok()?,
            "" => local.date(),
            date => day(date, local.date())?,
        };
        at(date, time).map(Self::instant)
    }

    fn instant(at: Timestamp) -> Self {
        Self {
            first: at,
            last: at,
        }
    }
}

/// Parses `now`, `90s`, `1h30m` or `2 hours ago`.
fn age(text: &str) -> Option<Duration> {
    let text = text.to_lowercase();
    if text == "now" {
        return Some(Duration::ZERO);
    }

    parse_duration(text.strip_suffix(" ago").unwrap_or(&text))
}

fn day(text: &str, today: Date) -> Option<Date> {
    let weekday = |format: &str| strtime::parse(format, text).ok()?.weekday();
    if let Some(weekday) = ["%A", "%a"].into_iter().find_map(weekday) {
        let days = today.weekday().since(weekday);
        return today.checked_sub(days.days()).ok();
    }
    let date = |text: &str| {
        let parse = |format: &&str| Date::strptime(format, text).ok();
        // `%Y` also accepts two digits, which would turn `march 13` into a day of the year 3.
        let mut dates = DATES.iter().filter_map(parse);
        dates.find(|date| date.year() >= 1970)
    };
    let in_year = |year: i16| date(&format!("{text} {year}")).filter(|date| *date <= today);
    match text {
        "today" => Some(today),
        "yesterday" => today.yesterday().ok(),
        _ => date(text)
            .or_else(|| in_year(today.year()))
            .or_else(|| in_year(today.year() - 1)),
    }
}

fn time_of_day(text: &str) -> Option<Time> {
    let parse = |format: &str| Time::strptime(format, text).ok();
    ["%H:%M", "%H:%M:%S%.f"].into_iter().find_map(parse)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A Wednesday.
    const NOW: &str = "2026-03-18T12:00:00Z";

    fn parse(text: &str) -> Option<TypedTime> {
        TypedTime::parse(text, Timestamp::parse(NOW).unwrap(), TimeZone::UTC)
    }

    #[test]
    fn time_without_a_zone_is_in_that_of_the_client() {
        for (text, expected) in [
            ("yesterday 14:30", "2026-03-17T05:30"),
            ("2026-03-01", "2026-02-28T15:00"),
            ("yesterday 14:30 UTC", "2026-03-17T14:30"),
            ("11:30Z", "2026-03-18T11:30"),
            ("2026-03-01T14:30:00Z", "2026-03-01T14:30"),
        ] {
            let now = Timestamp::parse(NOW).unwrap();
            let time = TypedTime::parse(text, now, time_zone("Asia/Tokyo").unwrap()).unwrap();

            assert_eq!(time.first.to_string(), format!("{expected}:00Z"), "{text}");
        }
    }

    #[test]
    fn common_spellings_are_accepted() {
        for (text, expected) in [
            ("2026-03-01T10:00:00+02:00", "2026-03-01T08:00"),
            ("now", "2026-03-18T12:00"),
            ("10m", "2026-03-18T11:50"),
            ("1h30m", "2026-03-18T10:30"),
            ("2 Hours ago", "2026-03-18T10:00"),
            ("1w", "2026-03-11T12:00"),
            ("2026-03-01", "2026-03-01T00:00"),
            (" 2026/3/1  9:05 ", "2026-03-01T09:05"),
            ("2026-03-01T14:30", "2026-03-01T14:30"),
            ("2026-03-01 14:30:00 UTC", "2026-03-01T14:30"),
            ("1.3.2026", "2026-03-01T00:00"),
            ("March 1, 2025", "2025-03-01T00:00"),
            ("march 13", "2026-03-13T00:00"),
            ("24 Dec 18:00", "2025-12-24T18:00"),
            ("today", "2026-03-18T00:00"),
            ("Yesterday 14:30", "2026-03-17T14:30"),
            ("saturday", "2026-03-14T00:00"),
            ("Wed 9:00:00.000", "2026-03-18T09:00"),
            ("09:15", "2026-03-18T09:15"),
            ("23:00", "2026-03-17T23:00"),
            ("09:15 Europe/Berlin", "2026-03-18T08:15"),
            ("2025-03-30 02:30 Europe/Berlin", "2025-03-30T01:30"),
        ] {
            let first = parse(text).map(|it| it.first.to_string());
            assert_eq!(first, Some(format!("{expected}:00Z")), "{text}");
        }
    }

    #[test]
    fn day_lasts_until_its_last_millisecond() {
        let last = |text| parse(text).unwrap().last.to_string();
        assert_eq!(last("yesterday"), "2026-03-17T23:59:59.999Z");
        assert_eq!(last("yesterday 14:30"), "2026-03-17T14:30:00Z");
    }

    #[test]
    fn ambiguous_or_impossible_time_is_rejected() {
        let huge = "99999999999999999999d";
        for text in ["", "10", "03/04/2026", "2026-02-30", "25:00", "soon", huge] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_accepted_text_is_an_ordered_range(text in "[0-9a-zé:./ +-]{0,20}") {
            prop_assert!(parse(&text).is_none_or(|it| it.first <= it.last));
        }
    }
}
