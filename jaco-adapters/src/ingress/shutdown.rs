//! Shutting down without losing a request: those in flight end, their connections end with them,
//! and only then does the ingress stop accepting.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// How often the requests in flight are counted.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long nothing must be in flight at the end: a connection that was just accepted may not have
/// been read yet.
const QUIET_PERIOD: Duration = Duration::from_millis(100);
/// For requests that began during the shutdown. New visitors may wait this long, so it is well
/// below the timeouts of clients.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(8);

/// How far the shutdown of an ingress is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(super) enum ShutdownStage {
    #[default]
    Serving,
    /// Each response is the last of its connection; new connections are accepted.
    Draining,
    /// No connection is accepted.
    Closing,
}

/// The requests of one worker whose responses have not ended. Only that worker writes the
/// counts, so cores do not contend for them.
#[derive(Default)]
pub(super) struct ActiveRequests {
    stage: AtomicU8,
    /// Began while serving.
    before_shutdown: AtomicU32,
    during_shutdown: AtomicU32,
}

/// Where [`ActiveRequests::begin`] counted a request.
#[derive(Clone, Copy)]
pub(super) enum Began {
    BeforeShutdown,
    DuringShutdown,
}

impl ActiveRequests {
    pub(super) fn is_shutting_down(&self) -> bool {
        self.stage.load(Ordering::Relaxed) != ShutdownStage::Serving as u8
    }

    pub(super) fn begin(&self) -> Began {
        let began = if self.is_shutting_down() {
            Began::DuringShutdown
        } else {
            Began::BeforeShutdown
        };
        let count = self.count(began);
        count.store(count.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        began
    }

    pub(super) fn end(&self, began: Began) {
        let count = self.count(began);
        count.store(
            count.load(Ordering::Relaxed).saturating_sub(1),
            Ordering::Relaxed,
        );
    }

    fn count(&self, began: Began) -> &AtomicU32 {
        match began {
            Began::BeforeShutdown => &self.before_shutdown,
            Began::DuringShutdown => &self.during_shutdown,
        }
    }

    fn before_shutdown(&self) -> u32 {
        self.before_shutdown.load(Ordering::Relaxed)
    }

    fn all(&self) -> u32 {
        self.before_shutdown() + self.during_shutdown.load(Ordering::Relaxed)
    }
}

/// The shutdown of all workers of one ingress.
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

    /// Lets the requests in flight end, at most for `grace`; new visitors are served meanwhile.
    pub(super) async fn drain(&self, grace: Duration) {
        self.enter(ShutdownStage::Draining);
        let done = || {
            self.workers
                .iter()
                .all(|worker| worker.before_shutdown() == 0)
        };
        holds_for(Duration::ZERO, grace, done).await;
    }

    /// Lets the last requests end, once no connection is accepted any more.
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

/// Waits until a condition has held for `period`, at most for `timeout`.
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
    async fn draining_waits_for_what_began_before_and_for_nothing_else() {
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
