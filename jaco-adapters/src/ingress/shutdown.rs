//! Graceful shutdown that loses no requests: in-flight requests finish and close their connections,
//! and only then does the ingress stop accepting.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// Interval between checks of the number of in-flight requests.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Time for which no request must be in flight before shutdown completes. A connection that was
/// just accepted may not have been read yet.
const QUIET_PERIOD: Duration = Duration::from_millis(100);
/// Maximum time to wait for requests that began during the shutdown. New clients may be kept
/// waiting this long, so it is well below typical client timeouts.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(8);

/// The stages of an ingress shutdown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(super) enum ShutdownStage {
    #[default]
    Serving,
    /// New connections are still accepted, but each response closes its connection.
    Draining,
    /// New connections are no longer accepted.
    Closing,
}

/// The counts of one worker's in-flight requests. Only that worker writes them, so there is no
/// contention between cores.
#[derive(Default)]
pub(super) struct ActiveRequests {
    stage: AtomicU8,
    /// Requests that began before the shutdown.
    before_shutdown: AtomicU32,
    during_shutdown: AtomicU32,
}

/// The phase in which [`ActiveRequests::begin`] counted a request.
#[derive(Clone, Copy)]
pub(super) enum CountedPhase {
    BeforeShutdown,
    DuringShutdown,
}

impl ActiveRequests {
    pub(super) fn is_shutting_down(&self) -> bool {
        self.stage.load(Ordering::Relaxed) != ShutdownStage::Serving as u8
    }

    pub(super) fn begin(&self) -> CountedPhase {
        let began = if self.is_shutting_down() {
            CountedPhase::DuringShutdown
        } else {
            CountedPhase::BeforeShutdown
        };
        let count = self.count(began);
        count.store(count.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        began
    }

    pub(super) fn end(&self, began: CountedPhase) {
        let count = self.count(began);
        count.store(
            count.load(Ordering::Relaxed).saturating_sub(1),
            Ordering::Relaxed,
        );
    }

    fn count(&self, began: CountedPhase) -> &AtomicU32 {
        match began {
            CountedPhase::BeforeShutdown => &self.before_shutdown,
            CountedPhase::DuringShutdown => &self.during_shutdown,
        }
    }

    fn before_shutdown(&self) -> u32 {
        self.before_shutdown.load(Ordering::Relaxed)
    }

    fn all(&self) -> u32 {
        self.before_shutdown() + self.during_shutdown.load(Ordering::Relaxed)
    }
}

/// Coordinates the shutdown of all workers of an ingress.
pub(super) struct GracefulShutdown {
    stage: watch::Sender<ShutdownStage>,
    workers: Vec<Arc<ActiveRequests>>,
}

impl GracefulShutdown {
    pub(super) fn new(
        stage: watch::Sender<ShutdownStage>,
        workers: Vec<Arc<ActiveRequests>>,
    ) -> Self {
        Self { stage, workers }
    }

    pub(super) fn stage(&self) -> ShutdownStage {
        *self.stage.borrow()
    }

    /// Waits up to `grace` for in-flight requests to finish. New clients are still served.
    pub(super) async fn drain(&self, grace: Duration) {
        self.enter(ShutdownStage::Draining);
        let done = || {
            self.workers
                .iter()
                .all(|worker| worker.before_shutdown() == 0)
        };
        holds_for(Duration::ZERO, grace, done).await;
    }

    /// Waits for the remaining requests after the listeners have been closed.
    pub(super) async fn close(&self) {
        let done = || self.workers.iter().all(|worker| worker.all() == 0);
        holds_for(QUIET_PERIOD, CLOSING_TIMEOUT, done).await;
    }

    pub(super) fn enter(&self, stage: ShutdownStage) {
        for worker in &self.workers {
            worker.stage.store(stage as u8, Ordering::Relaxed);
        }
        self.stage.send_replace(stage);
    }
}

/// Waits until a condition has held continuously for `period`, or until `timeout` expires.
async fn holds_for(period: Duration, timeout: Duration, condition: impl Fn() -> bool) {
    let begin = Instant::now();
    let mut since = None;
    while begin.elapsed() < timeout {
        since = condition().then(|| since.unwrap_or_else(Instant::now));
        if since.is_some_and(|since: Instant| since.elapsed() >= period) {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn drain_waits_only_for_earlier_requests() {
        let worker = Arc::new(ActiveRequests::default());
        let (stage, _) = watch::channel(ShutdownStage::default());
        let shutdown = Arc::new(GracefulShutdown::new(stage, vec![Arc::clone(&worker)]));
        let before = worker.begin();
        let draining = tokio::spawn({
            let shutdown = Arc::clone(&shutdown);
            async move { shutdown.drain(Duration::from_secs(600)).await }
        });
        while shutdown.stage() != ShutdownStage::Draining {
            tokio::task::yield_now().await;
        }
        let during = worker.begin();
        assert!(!draining.is_finished());
        worker.end(before);
        draining.await.unwrap();
        assert_eq!((worker.before_shutdown(), worker.all()), (0, 1));
        worker.end(during);
        shutdown.enter(ShutdownStage::Closing);
        shutdown.close().await;
        assert_eq!(worker.all(), 0);
    }
}
