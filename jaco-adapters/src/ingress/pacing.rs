//! Limits how many requests a worker starts at once, so that it finishes some before it begins many
//! more.
//!
//! If a thousand requests arrive together, starting all of them first would evict the state of each
//! request and its upstream connection from the CPU caches long before the response arrives. Slow
//! upstreams do not block other requests, because more may start after every poll of the sockets.

use tokio::sync::{Notify, Semaphore};
use tokio::task::yield_now;

/// Maximum number of requests that start between two polls of the sockets.
const STARTS_PER_POLL: usize = 32;

/// The permits for one worker's requests, granted in order of arrival.
pub(super) struct Pacing {
    permits: Semaphore,
    exhausted: Notify,
}

impl Pacing {
    pub(super) fn new() -> Self {
        Self {
            permits: Semaphore::new(STARTS_PER_POLL),
            exhausted: Notify::new(),
        }
    }

    /// Waits until a request may start.
    pub(super) async fn admit(&self) {
        let permit = match self.permits.try_acquire() {
            Ok(permit) => Ok(permit),
            Err(_) => {
                self.exhausted.notify_one();
                self.permits.acquire().await
            }
        };
        permit.expect("the semaphore is never closed").forget();
    }

    /// Replenishes the permits for as long as the worker runs.
    pub(super) async fn run(&self) {
        loop {
            self.exhausted.notified().await;
            while self.permits.available_permits() == 0 {
                // The runtime polls the sockets before it resumes tasks that have yielded.
                yield_now().await;
                self.permits.add_permits(STARTS_PER_POLL);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;

    use tokio::runtime::{Builder, LocalOptions};
    use tokio::task::spawn_local;

    use super::*;

    #[test]
    fn requests_start_in_bounded_batches() {
        const REQUESTS_PER_TURN: usize = 10 * STARTS_PER_POLL + 1;
        let runtime = Builder::new_current_thread().build_local(LocalOptions::default());
        runtime.expect("a runtime").block_on(async {
            let pacing = Rc::new(Pacing::new());
            let started = Rc::new(Cell::new(0));
            let running = Rc::clone(&pacing);
            spawn_local(async move { running.run().await });
            for _ in 0..REQUESTS_PER_TURN {
                let (pacing, started) = (Rc::clone(&pacing), Rc::clone(&started));
                spawn_local(async move {
                    pacing.admit().await;
                    started.set(started.get() + 1);
                });
            }
            let mut before = 0;
            while before < REQUESTS_PER_TURN {
                yield_now().await;
                assert!(started.get() - before <= STARTS_PER_POLL);
                before = started.get();
            }
        });
    }
}
