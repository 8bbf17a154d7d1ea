//! A waker between an upstream connection and the task that drives it.
//!
//! hyper's connection and its body communicate through channels that wake the other side. Here both
//! sides run in the same poll of the same task, so such wake-ups only cause redundant polls. With
//! small responses, that would be half of all polls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use futures::task::AtomicWaker;

/// Forwards wake-ups to the task that is currently driving the connection.
pub(super) struct ConnectionWaker {
    shared: Arc<WakerState>,
    waker: Waker,
}

#[derive(Default)]
struct WakerState {
    task: AtomicWaker,
    muted: AtomicBool,
}

impl ConnectionWaker {
    pub(super) fn new() -> Self {
        let shared = Arc::new(WakerState::default());
        let waker = Waker::from(Arc::clone(&shared));
        Self { shared, waker }
    }

    /// Returns a context that wakes the task of `cx` from now on.
    pub(super) fn context_for(&self, cx: &Context<'_>) -> Context<'_> {
        self.shared.task.register(cx.waker());
        Context::from_waker(&self.waker)
    }

    /// Returns a context that wakes no task from now on.
    pub(super) fn detached_context(&self) -> Context<'_> {
        self.shared.task.take();
        Context::from_waker(&self.waker)
    }

    /// Runs `act` with wake-ups suppressed. The caller must drive the connection afterwards.
    pub(super) fn without_waking<T>(&self, act: impl FnOnce() -> T) -> T {
        self.shared.muted.store(true, Ordering::Relaxed);
        let result = act();
        self.shared.muted.store(false, Ordering::Relaxed);
        result
    }
}

impl Wake for WakerState {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.muted.load(Ordering::Relaxed) {
            self.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_latest_task_is_woken_unless_suppressed() {
        let counts = [Arc::new(Count::default()), Arc::new(Count::default())];
        let woken = || {
            counts
                .each_ref()
                .map(|count| count.0.load(Ordering::Relaxed))
        };
        let waker = ConnectionWaker::new();
        let mut inner = Waker::noop().clone();
        for count in &counts {
            let task = Waker::from(Arc::clone(count));
            inner.clone_from(waker.context_for(&Context::from_waker(&task)).waker());
        }
        waker.without_waking(|| inner.wake_by_ref());
        assert_eq!(woken(), [0, 0]);
        inner.wake_by_ref();
        assert_eq!(woken(), [0, 1]);
        let task = Waker::from(Arc::clone(&counts[0]));
        waker.context_for(&Context::from_waker(&task));
        waker.detached_context();
        inner.wake_by_ref();
        assert_eq!(woken(), [0, 1]);
    }
}
