//! Keeps the requests of an account within its provider's limit, and makes several at a time.

use std::time::Duration;

use futures::{StreamExt, stream};
use jaco_core::ports::DnsProviderError;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// Maximum time for which a request waits for a provider that has refused an earlier one.
const MAX_HOLD: Duration = Duration::from_secs(5);
/// The number of requests in progress.
const CONCURRENCY: usize = 8;

/// A provider's limit: a number of requests at once, and then one in each interval.
#[derive(Clone, Copy)]
pub(super) struct RequestLimit {
    pub(super) burst: u32,
    pub(super) interval: Duration,
}

pub(super) struct RequestPacer {
    limit: RequestLimit,
    /// The time at which the requests so far no longer count.
    clear_at: Mutex<Instant>,
    held_until: Mutex<Instant>,
}

impl RequestPacer {
    pub(super) fn new(limit: RequestLimit) -> Self {
        Self {
            limit,
            clear_at: Mutex::new(Instant::now()),
            held_until: Mutex::new(Instant::now()),
        }
    }

    /// Waits until a request may be sent. Fails at once while the provider blocks the account.
    pub(super) async fn admit(&self) -> Result<(), DnsProviderError> {
        let now = Instant::now();
        let held_until = now.max(*self.held_until.lock());
        if held_until - now > MAX_HOLD {
            let message =
                "the account has reached the provider's rate limit; JACO waits for its end";
            return Err(DnsProviderError::new(message));
        }

        let RequestLimit { burst, interval } = self.limit;
        let wait = {
            let mut clear_at = self.clear_at.lock();
            *clear_at = held_until.max(*clear_at) + interval;
            (*clear_at - now).saturating_sub(interval * burst)
        };
        sleep_until(held_until.max(now + wait)).await;
        Ok(())
    }

    /// Holds all requests back, as the provider has asked.
    pub(super) fn hold(&self, duration: Duration) {
        let mut held_until = self.held_until.lock();
        *held_until = (Instant::now() + duration).max(*held_until);
    }
}

/// Awaits several requests at a time, and returns their results in order.
pub(super) async fn side_by_side<T>(requests: Vec<impl Future<Output = T>>) -> Vec<T> {
    stream::iter(requests).buffered(CONCURRENCY).collect().await
}
