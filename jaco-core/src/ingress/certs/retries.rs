//! Decides how a step of an order continues after a brief failure of the CA or of a DNS provider.
//! A failed order would wait for at least 15 minutes.

use std::time::Duration;

use super::ORDER_RETRY_AFTER;
use super::refusal::Refusal;
use crate::backoff::Backoff;
use crate::time::Timestamp;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(15));
/// Maximum number of retries of one request, which take 30 seconds in all.
const MAX_RETRIES: u32 = 5;
/// Maximum `Retry-After` that is awaited within a step.
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// Maximum `Retry-After` for which an order that has been placed is kept.
const MAX_POLL_PAUSE: Duration = Duration::from_secs(15 * 60);

/// Returns the pause before a request is sent again after `failures`, or `None` to fail the order.
pub fn pause(failures: u32) -> Option<Duration> {
    (failures <= MAX_RETRIES).then(|| BACKOFF.delay(failures))
}

/// Returns the [`pause`] after a refusal, if the CA is unreachable or asks for a short wait.
pub fn pause_after(refusal: &Refusal, failures: u32, now: Timestamp) -> Option<Duration> {
    let requested = refusal.retry_at?.since(now);
    let pause = pause(failures)?.max(requested);

    (pause <= MAX_PAUSE).then_some(pause)
}

/// Returns the pause before a placed order is polled again after a refusal, or `None` to fail it.
pub fn poll_pause(refusal: &Refusal, now: Timestamp) -> Option<Duration> {
    let requested = refusal.retry_at?.since(now);

    (requested <= MAX_POLL_PAUSE).then(|| requested.max(ORDER_RETRY_AFTER))
}
