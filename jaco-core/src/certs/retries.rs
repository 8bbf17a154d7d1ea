//! Decides how a step of an order continues after a brief failure of the CA or of a DNS provider.
//! A failed order would wait for at least 15 minutes.

use std::time::Duration;

use crate::backoff::Backoff;
use crate::ports::certificate_authority::Refusal;
use crate::time::Timestamp;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(15));
/// Maximum number of retries of one request, which take 30 seconds in all.
const MAX_RETRIES: u32 = 5;
/// Maximum `Retry-After` that is awaited within a step.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// Returns the pause before a request is sent again after `failures`, or `None` to fail the order.
pub fn pause(failures: u32) -> Option<Duration> {
    (failures <= MAX_RETRIES).then(|| BACKOFF.delay(failures))
}

/// Returns the [`pause`] after a refusal, if the CA is only overloaded or unreachable.
pub fn pause_after(refusal: &Refusal, failures: u32, now: Timestamp) -> Option<Duration> {
    let requested = refusal
        .retry_at
        .filter(|_| !refusal.rate_limited)?
        .since(now);
    let pause = pause(failures)?.max(requested);

    (pause <= MAX_PAUSE).then_some(pause)
}
