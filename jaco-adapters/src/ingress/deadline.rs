//! A timer for a deadline that moves with every request.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::time::Sleep;

/// A timer that is reset only if it fires too early or would fire too late, so postponing the
/// deadline is free.
pub(super) struct DeadlineTimer(Pin<Box<Sleep>>);

impl DeadlineTimer {
    pub(super) fn new(limit: Duration) -> Self {
        Self(Box::pin(tokio::time::sleep(limit)))
    }

    /// Returns `Ready` once `due` has passed. `None` means that the deadline is not yet known, but
    /// is at least `limit` away.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        due: Option<Instant>,
        limit: Duration,
    ) -> Poll<()> {
        if due.is_some_and(|due| due < self.0.deadline().into_std()) {
            self.reset(due);
        }
        loop {
            ready!(self.0.as_mut().poll(cx));
            let now = Instant::now();
            if due.is_some_and(|due| due <= now) {
                return Poll::Ready(());
            }
            self.reset(due.or_else(|| now.checked_add(limit)));
        }
    }

    fn reset(&mut self, due: Option<Instant>) {
        if let Some(due) = due {
            self.0.as_mut().reset(due.into());
        }
    }
}
