//! Renewal times, including ACME Renewal Information (RFC 9773).

use std::ops::Range;
use std::time::Duration;

use crate::cluster::certs::{Issued, Renewal};
use crate::hash::sha256_hex;
use crate::time::Timestamp;

/// Delay before requesting renewal information again after a failed request. After a successful
/// one, the CA's interval is clamped to the two limits below.
const RENEWAL_INFO_RETRY_AFTER: Duration = Duration::from_secs(6 * 60 * 60);
const MIN_RENEWAL_INFO_INTERVAL: Duration = Duration::from_secs(60 * 60);
const MAX_RENEWAL_INFO_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// The lifetimes of short-lived certificates. Let's Encrypt's is 160 hours.
const SHORT_LIFETIMES: Range<Duration> = Duration::from_hours(48)..Duration::from_hours(240);

/// Returns the time at which to renew a certificate.
///
/// This is a point in the CA's suggested window, derived from the serial number to spread renewals.
/// Without a window, it is two thirds into the validity period, or half way for a certificate that
/// is valid for a few days, as those for IP addresses are.
pub fn renew_at(issued: &Issued, renewal: &Renewal) -> Timestamp {
    match renewal.window {
        Some((start, end)) => {
            let length = u64::try_from(end.since(start).as_millis()).unwrap_or(u64::MAX);
            let offset = stable_hash(&issued.serial) % length.max(1);
            start + Duration::from_millis(offset)
        }
        None => match issued.not_after.since(issued.not_before) {
            lifetime if SHORT_LIFETIMES.contains(&lifetime) => issued.not_before + lifetime / 2,
            lifetime => issued.not_before + lifetime * 2 / 3,
        },
    }
}

/// Returns the renewal window and next poll time to store after querying the CA. If the CA did not
/// respond, the previous window is kept.
pub fn renewal(before: &Renewal, answer: Option<RenewalAdvice>, now: Timestamp) -> Renewal {
    let (window, again) = match answer {
        Some(RenewalAdvice::Window { start, end, again }) => (Some((start, end)), again),
        Some(RenewalAdvice::None) => (None, MAX_RENEWAL_INFO_INTERVAL),
        None => (before.window, RENEWAL_INFO_RETRY_AFTER),
    };
    Renewal {
        window,
        ask_at: Some(now + again.clamp(MIN_RENEWAL_INFO_INTERVAL, MAX_RENEWAL_INFO_INTERVAL)),
    }
}

/// The renewal information returned by a CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenewalAdvice {
    /// Renew between `start` and `end`, and query again after `again`.
    Window {
        start: Timestamp,
        end: Timestamp,
        again: Duration,
    },
    /// The CA provides no renewal information.
    None,
}

/// Returns a deterministic, evenly distributed hash of `text`.
fn stable_hash(text: &str) -> u64 {
    let digits = sha256_hex(text.as_bytes());
    u64::from_str_radix(&digits[..16], 16).unwrap_or_default()
}
