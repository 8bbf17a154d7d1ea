//! Decoders for scalars: text, numbers, sizes, durations and choices.
//!
//! As in compose, numbers and booleans can be quoted, because an interpolated value is always text.

use std::time::Duration;

use super::View;
use crate::yaml::scalar::{parse_bool, parse_int};
use crate::yaml::{Scalar, Value, YamlNode};

/// Decodes any scalar as the text that was written.
pub(crate) fn string(view: View<'_>) -> Option<String> {
    text(view, "a string").map(str::to_owned)
}

/// Decodes a string that is not blank.
pub(crate) fn non_empty(view: View<'_>) -> Option<String> {
    match string(view)? {
        text if text.trim().is_empty() => view.invalid(format!("{} is empty", view.name())),
        text => Some(text),
    }
}

pub(crate) fn boolean(view: View<'_>) -> Option<bool> {
    let parsed = parse_bool(text(view, "a boolean")?);
    parsed.or_else(|| view.expected("a boolean"))
}

/// Returns a decoder for an integer in an inclusive range.
pub(crate) fn integer(min: i64, max: i64) -> impl Fn(View<'_>) -> Option<i64> {
    move |view| {
        let parsed = parse_int(text(view, "an integer")?);
        let value = parsed.or_else(|| view.expected("an integer"))?;
        if (min..=max).contains(&value) {
            return Some(value);
        }
        view.expected(&match max {
            i64::MAX => format!("an integer of at least {min}"),
            _ => format!("an integer from {min} to {max}"),
        })
    }
}

/// Decodes a non-negative integer that fits in a `u32`.
pub(crate) fn count(view: View<'_>) -> Option<u32> {
    integer(0, i64::from(u32::MAX))(view).and_then(|value| u32::try_from(value).ok())
}

/// Decodes a port number from 1 to 65535.
pub(crate) fn port(view: View<'_>) -> Option<u16> {
    integer(1, 65535)(view).and_then(|value| u16::try_from(value).ok())
}

/// Decodes a duration such as `10s`, `1m30s`, `1.5h` or `0`.
pub(crate) fn duration(view: View<'_>) -> Option<Duration> {
    let parsed = parse_duration(text(view, DURATION)?);
    parsed.or_else(|| view.expected(DURATION))
}

/// Decodes a size such as `64m` or `1.5gb`, or a number of bytes.
pub(crate) fn bytes(view: View<'_>) -> Option<u64> {
    let parsed = parse_bytes(text(view, SIZE)?);
    parsed.or_else(|| view.expected(SIZE))
}

/// Decodes a decimal number, such as `0.5` cores, as thousandths.
pub(crate) fn thousandths(view: View<'_>) -> Option<u64> {
    let parsed = parse_decimal(text(view, "a number")?, 1000);
    parsed.or_else(|| view.expected("a number of at least 0"))
}

pub(crate) fn mode(view: View<'_>) -> Option<u32> {
    parse_mode(view.node).or_else(|| view.expected("permission bits such as 0440"))
}

/// Parses permission bits. `0440` and `"440"` are octal, and other integers are decimal.
pub(crate) fn parse_mode(node: &YamlNode) -> Option<u32> {
    let Value::Scalar(Scalar { text, quoted }) = &node.value else {
        return None;
    };
    let radix = if *quoted || text.starts_with('0') {
        8
    } else {
        10
    };
    let digits = text.strip_prefix("0o").unwrap_or(text);
    u32::from_str_radix(digits, radix)
        .ok()
        .filter(|mode| *mode <= 0o7777)
}

/// Returns a decoder that maps a fixed set of keywords to values.
pub(crate) fn choice<T: Copy>(words: &[(&str, T)]) -> impl Fn(View<'_>) -> Option<T> {
    move |view| {
        let listed = || {
            let words: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            format!("one of {}", words.join(", "))
        };
        let Some(text) = view.node.as_text() else {
            return view.expected(&listed());
        };
        match words.iter().find(|(word, _)| *word == text) {
            Some((_, value)) => Some(*value),
            None => view.invalid(format!(
                "{} must be {}, not {text:?}",
                view.name(),
                listed()
            )),
        }
    }
}

const DURATION: &str = "a duration such as 10s or 1m30s";
const SIZE: &str = "a size such as 64m or 1gb";

fn text<'a>(view: View<'a>, what: &str) -> Option<&'a str> {
    match view.node.as_text() {
        Some(text) => Some(text),
        None => view.expected(what),
    }
}

/// Parses a sum of amounts with units, in any order, as compose does.
pub(crate) fn parse_duration(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let mut total: u64 = 0;
    let mut rest = text;
    while !rest.is_empty() {
        let unit_start = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (amount, tail) = rest.split_at(unit_start);
        let unit_end = tail
            .find(|c: char| c.is_ascii_digit())
            .unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(unit_end);
        let nanos = match unit {
            "ns" => 1,
            "us" | "µs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            "d" => 86_400_000_000_000,
            "w" => 604_800_000_000_000,
            _ => return None,
        };
        total = total.checked_add(parse_decimal(amount, nanos)?)?;
        rest = tail;
    }
    (!text.is_empty()).then(|| Duration::from_nanos(total))
}

/// Parses a size. As in compose, units are case-insensitive powers of 1024.
pub(crate) fn parse_bytes(text: &str) -> Option<u64> {
    let end = text
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(text.len());
    let (amount, unit) = text.split_at(end);
    let power = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 1,
        "m" | "mb" | "mib" => 2,
        "g" | "gb" | "gib" => 3,
        "t" | "tb" | "tib" => 4,
        _ => return None,
    };
    parse_decimal(amount, 1024_u64.pow(power))
}

/// Returns `text × scale` rounded down, using exact decimal arithmetic.
pub(crate) fn parse_decimal(text: &str, scale: u64) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let all_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if whole.len() + fraction.len() == 0 || !all_digits(whole) || !all_digits(fraction) {
        return None;
    }
    let whole: u64 = if whole.is_empty() {
        0
    } else {
        whole.parse().ok()?
    };
    // Digits beyond the twelfth are too small to affect the result.
    let fraction = &fraction[..fraction.len().min(12)];
    let numerator: u128 = if fraction.is_empty() {
        0
    } else {
        fraction.parse().ok()?
    };
    let denominator = 10_u128.pow(u32::try_from(fraction.len()).ok()?);
    let part = u64::try_from(numerator * u128::from(scale) / denominator).ok()?;
    whole.checked_mul(scale)?.checked_add(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed() {
        let check = |text: &str, millis: Option<u64>| {
            assert_eq!(
                parse_duration(text),
                millis.map(Duration::from_millis),
                "{text}"
            );
        };
        check("10s", Some(10_000));
        check("1m30s", Some(90_000));
        check("1.5h", Some(5_400_000));
        check("250ms", Some(250));
        check("0", Some(0));
        for text in ["", "10", "s", "1x", "-1s", "1.2.3s", "99999999999999w"] {
            check(text, None);
        }
    }

    #[test]
    fn sizes_are_parsed() {
        assert_eq!(parse_bytes("64m"), Some(64 << 20));
        assert_eq!(parse_bytes("1.5GB"), Some(3 << 29));
        assert_eq!(parse_bytes("2 KiB"), Some(2048));
        assert_eq!(parse_bytes("1024"), Some(1024));
        for text in ["", "m", "-1", "1x", "1..5g", "99999999999t"] {
            assert_eq!(parse_bytes(text), None, "{text}");
        }
    }

    #[test]
    fn decimals_are_exact() {
        assert_eq!(parse_decimal("0.29", 1000), Some(290));
        assert_eq!(parse_decimal(".5", 1000), Some(500));
        assert_eq!(parse_decimal("2", 1000), Some(2000));
        assert_eq!(parse_decimal(".", 1000), None);
        assert_eq!(parse_decimal("0.00000000000000000001", 1000), Some(0));
    }
}
