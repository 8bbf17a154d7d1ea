//! Waiting with a deadline, on any async runtime.

use std::thread;
use std::time::{Duration, Instant};

use futures::channel::oneshot;
use futures::future::{Either, select};
use std::pin::pin;

/// Generous, so that a slow machine does not fail a contract.
const DEADLINE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(50);

/// Polls until `probe` returns a value, and panics at the deadline.
pub(super) async fn until<T>(what: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(answer) = probe().await {
            return answer;
        }
        assert!(start.elapsed() < DEADLINE, "timed out waiting: {what}");
        pause(PAUSE).await;
    }
}

/// Waits for an event, and panics at the deadline.
pub(super) async fn soon<T>(what: &str, event: impl Future<Output = T>) -> T {
    within(DEADLINE, event)
        .await
        .unwrap_or_else(|| panic!("timed out waiting: {what}"))
}

/// Returns the result of an event, or `None` if it takes longer than `time`.
pub(super) async fn within<T>(time: Duration, event: impl Future<Output = T>) -> Option<T> {
    match select(pin!(event), pin!(pause(time))).await {
        Either::Left((answer, _)) => Some(answer),
        Either::Right(_) => None,
    }
}

/// Sleeps on a helper thread, because the suites cannot rely on a runtime's timer.
async fn pause(time: Duration) {
    let (wake, woken) = oneshot::channel::<()>();
    thread::spawn(move || {
        thread::sleep(time);
        drop(wake);
    });
    // Dropping the sender is the signal.
    let _ = woken.await;
}
