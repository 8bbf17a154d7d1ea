//! Polling with a deadline. No other part of the test cluster sleeps.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// The default deadline. It is generous enough for a slow, busy machine, because it delays only
/// tests that fail anyway.
pub const SOON: Duration = Duration::from_secs(150);

/// Returns the pause before the next poll: short at first, then a tenth of the time waited so far.
/// Many polls start a process, and frequent ones would slow down a busy machine.
fn pause(waited: Duration) -> Duration {
    (waited / 10).clamp(Duration::from_millis(20), Duration::from_millis(300))
}

/// Waits until `condition` holds; after `deadline` fails with `what` in the message.
pub fn poll_until(
    deadline: Duration,
    what: &str,
    mut condition: impl FnMut() -> bool,
) -> Result<()> {
    let start = Instant::now();
    loop {
        if condition() {
            return Ok(());
        }
        if start.elapsed() >= deadline {
            bail!("timed out after {deadline:?} waiting until {what}");
        }
        thread::sleep(pause(start.elapsed()));
    }
}

/// Repeats `attempt` until it succeeds and returns its value; after `deadline` fails with
/// `what` and the last error.
pub fn poll_ok<T>(
    deadline: Duration,
    what: &str,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(error) if start.elapsed() >= deadline => {
                return Err(error)
                    .with_context(|| format!("timed out after {deadline:?} waiting until {what}"));
            }
            Err(_) => thread::sleep(pause(start.elapsed())),
        }
    }
}
