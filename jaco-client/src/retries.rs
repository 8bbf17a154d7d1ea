//! Repeats calls during an election, and on another node if one fails.

use std::time::{Duration, Instant};

use jaco_core::backoff::Backoff;
use jaco_core::error::ErrorCode;
use jaco_core::ports::Ids;

use crate::client::{CallError, Client};
use crate::system::SystemIds;
use crate::write_ids::as_attempt;

/// Maximum time that a call waits for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Back-off between retries. An election takes less than a second, so longer delays would only add
/// latency.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(75));

impl Client {
    /// Performs one operation. Repeats it for up to 10 seconds while there is no leader, and fails
    /// over when a node becomes unreachable. Its writes are applied at most once.
    ///
    /// # Errors
    ///
    /// Returns any other error at once. If a write had an unknown outcome and no retry gets a
    /// definite result, returns the error of that attempt.
    pub async fn retry<T, F>(&self, call: impl Fn(Client) -> F) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        let attempt = || async {
            // The client carries the IDs of this attempt into any task that `call` spawns.
            let mut client = self.clone();
            client.write_ids = self.write_ids.current();
            call(client).await
        };
        with_retries(attempt, self.on_retry).await
    }
}

/// Repeats a call like [`Client::retry`], and calls `on_retry` before the first repetition.
pub async fn with_retries<T, F>(
    call: impl Fn() -> F,
    on_retry: fn(&CallError),
) -> Result<T, CallError>
where
    F: Future<Output = Result<T, CallError>>,
{
    let nonce = SystemIds.secret();
    let started_at = Instant::now();
    let mut attempts = FailedCalls::default();

    loop {
        let error = match as_attempt(&nonce, call()).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };

        let delay = attempts.record(&error, started_at.elapsed())?;
        if attempts.count == 1 {
            on_retry(&error);
        }
        tokio::time::sleep(delay).await;
    }
}

/// The failed attempts of one operation.
#[derive(Default)]
struct FailedCalls {
    count: u32,
    /// The error of the last attempt that may have been committed.
    unknown: Option<CallError>,
}

impl FailedCalls {
    /// Returns the delay before the next attempt, or the error that ends the operation.
    fn record(&mut self, error: &CallError, elapsed: Duration) -> Result<Duration, CallError> {
        let (error, should_fail_over) = match error {
            CallError::RetryOnOtherNode(error) => (&**error, true),
            error => (error, false),
        };
        let code = match error {
            CallError::Refused(error) => Some(error.code),
            _ => None,
        };

        let is_unknown =
            code == Some(ErrorCode::OutcomeUnknown) || code.is_none() && should_fail_over;
        if is_unknown {
            self.unknown = Some(error.clone());
        }

        let is_transient = is_unknown || should_fail_over || code == Some(ErrorCode::NoLeader);
        // Try another node at least once, no matter how long the first attempt took.
        let is_late = elapsed > LEADER_TIMEOUT && (self.count > 0 || !should_fail_over);
        if !is_transient || is_late {
            let is_final = code.is_some_and(|code| !code.is_retryable());
            let unknown = self.unknown.take().filter(|_| !is_final);
            return Err(unknown.unwrap_or_else(|| error.clone()));
        }

        self.count += 1;
        Ok(BACKOFF.delay(self.count))
    }
}

#[cfg(test)]
mod tests {
    use jaco_core::error::Error;
    use jaco_core::error::ErrorCode::{NoLeader, OutcomeUnknown, ValidationFailed};

    use super::*;

    const LATE: Duration = Duration::from_secs(11);

    fn refused(code: ErrorCode) -> CallError {
        Error::new(code, "refused").into()
    }

    #[test]
    fn unknown_outcome_is_reported_until_a_definite_one() {
        for (last, reported) in [
            (NoLeader, OutcomeUnknown),
            (ValidationFailed, ValidationFailed),
        ] {
            let mut attempts = FailedCalls::default();
            attempts
                .record(&refused(OutcomeUnknown), Duration::ZERO)
                .unwrap();

            let error = attempts.record(&refused(last), LATE).unwrap_err();
            assert_eq!(error.to_string(), refused(reported).to_string());
        }
    }

    #[tokio::test]
    async fn spawned_write_keeps_its_id_in_the_next_attempt() {
        let ids = parking_lot::Mutex::new(Vec::new());
        let write = |client: Client| async move {
            let write_ids = client.write_ids.current();
            let id = write_ids.assign(&crate::client::messages::RestartRequest::default());
            write_ids.record(&id, None);
            id
        };

        let client = Client::local("unused".into());
        let operation = client.retry(async |client| {
            let id = tokio::spawn(write(client)).await.unwrap();
            let mut ids = ids.lock();
            ids.push(id);
            (ids.len() == 2).ok_or(refused(NoLeader))
        });
        operation.await.unwrap();

        let ids = ids.into_inner();
        assert_eq!(ids[0], ids[1]);
    }

    #[test]
    fn slow_first_attempt_still_fails_over_once() {
        let error = CallError::RetryOnOtherNode(Box::new(refused(NoLeader)));
        let mut attempts = FailedCalls::default();

        assert!(attempts.record(&error, LATE).is_ok());
        assert!(attempts.record(&error, LATE).is_err());
    }
}
