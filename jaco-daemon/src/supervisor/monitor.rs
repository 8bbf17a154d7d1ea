//! Detects panics and missed deadlines, and records them for the next process.

use std::any::Any;
use std::fmt::Debug;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{future, io};

use futures::FutureExt;
use futures::future::BoxFuture;
use jaco_core::node::health::supervision::{Crash, PassId, Supervision, TICK};
use jaco_core::ports::Clock;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, SetOnce, watch};

use super::faults::{InjectedFault, InjectedFaults};
use crate::ports::executor::Executor;
use crate::ports::file_system::FileSystem;

/// Name of the file in the data directory that records crashes.
const CRASHES_FILE: &str = "crashes.json";

tokio::task_local! {
    /// The pass that the current task is running.
    static CURRENT_PASS: PassGuard;
}

/// The reason why a daemon cannot continue. In each case, a new one can take its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// A loop has panicked, hung or ended.
    LoopCrashed,
    /// The log cannot be written.
    LogFailed,
    /// The node was removed and has cleaned up. The next daemon is not a member.
    Removed,
    /// The daemon started with a full disk, which has space again.
    DiskRecovered,
}

/// The owner of all loops and background tasks of one daemon.
pub struct Supervisor {
    status: Mutex<Supervision>,
    clock: Arc<dyn Clock>,
    pub(crate) executor: Arc<dyn Executor>,
    files: Arc<dyn FileSystem>,
    crashes_file: PathBuf,
    crashed: Notify,
    is_halted: watch::Sender<bool>,
    is_cancelled: watch::Sender<bool>,
    stop_reason: SetOnce<StopReason>,
    pub(super) faults: InjectedFaults,
}

impl Supervisor {
    /// Reads the crashes of earlier processes. A missing or damaged record counts as empty.
    pub(crate) fn new(
        data_dir: &Path,
        clock: Arc<dyn Clock>,
        executor: Arc<dyn Executor>,
        files: Arc<dyn FileSystem>,
    ) -> Arc<Self> {
        let crashes_file = data_dir.join(CRASHES_FILE);
        let json = files.read(&crashes_file).unwrap_or_default();
        let crashes = serde_json::from_slice(&json).unwrap_or_default();

        Arc::new(Self {
            status: Mutex::new(Supervision::new(crashes)),
            clock,
            executor,
            files,
            crashes_file,
            crashed: Notify::new(),
            is_halted: watch::Sender::new(false),
            is_cancelled: watch::Sender::new(false),
            stop_reason: SetOnce::new(),
            faults: InjectedFaults::new(data_dir),
        })
    }

    /// Returns the status of all loops.
    #[doc(hidden)]
    pub fn status(&self) -> MutexGuard<'_, Supervision> {
        self.status.lock()
    }

    /// Checks the loops' progress until the daemon must restart. Calls `feed_watchdog` after each
    /// check that requires no restart.
    pub(crate) async fn until_restart(&self, feed_watchdog: impl Fn()) {
        while !self.status().is_restart_due() {
            feed_watchdog();
            // Use a sleep, not an interval, so that time during which the process is frozen does
            // not count.
            let _ = tokio::time::timeout(TICK, self.crashed.notified()).await;

            self.faults.poll(&*self.files);
            let overdue = self.status().tick();
            for pass in overdue {
                self.crash(pass.name, Crash::Hung, &pass.subject);
            }
        }
    }

    /// Runs work that must never end, such as a server. It is cancelled when the daemon stops.
    pub fn spawn_forever(
        self: &Arc<Self>,
        name: &'static str,
        work: impl Future<Output: Debug> + Send + 'static,
    ) {
        let this = Arc::clone(self);
        self.spawn(Box::pin(async move {
            let result = this.catch_panic(name, work).await;
            this.crash(name, Crash::Ended, &format!("{result:?}"));
        }));
    }

    /// Runs `work`, whose end means that the daemon must stop.
    pub(crate) fn stop_after(
        self: &Arc<Self>,
        name: &'static str,
        reason: StopReason,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        let this = Arc::clone(self);
        self.spawn(Box::pin(async move {
            this.catch_panic(name, work).await;
            let _ = this.stop_reason.set(reason);
        }));
    }

    /// Waits for the end of any work from [`Self::stop_after`].
    pub(crate) async fn stop_reason(&self) -> StopReason {
        *self.stop_reason.wait().await
    }

    /// Runs `work` in the background until [`Self::cancel_all`].
    pub(super) fn spawn(&self, work: BoxFuture<'static, ()>) {
        let mut is_cancelled = self.is_cancelled.subscribe();

        self.executor.spawn(Box::pin(async move {
            tokio::select! {
                biased;
                _ = is_cancelled.wait_for(|is_cancelled| *is_cancelled) => {}
                () = work => {}
            }
        }));
    }

    /// Cancels all loops, tasks and servers.
    pub(crate) fn cancel_all(&self) {
        self.is_cancelled.send_replace(true);
    }

    /// Waits until the cancelled work has been dropped, and with it its sockets.
    pub(crate) async fn all_ended(&self) {
        self.is_cancelled.closed().await;
    }

    /// Cancels all loops and tasks, so that none undoes the cleanup of a removed node.
    pub(crate) fn halt(&self) {
        self.is_halted.send_replace(true);
    }

    /// Runs `work` until [`Self::halt`], and never returns after that.
    pub(super) async fn unless_halted<T>(&self, work: impl Future<Output = T>) -> T {
        let mut is_halted = self.is_halted.subscribe();

        tokio::select! {
            biased;
            _ = is_halted.wait_for(|is_halted| *is_halted) => {}
            output = work => return output,
        }
        future::pending().await
    }

    /// Runs `work` and records a panic as a crash. Never returns after a panic, so that callers
    /// cannot mistake the work for done.
    pub(super) async fn catch_panic<T>(
        &self,
        name: &'static str,
        work: impl Future<Output = T>,
    ) -> T {
        match AssertUnwindSafe(work).catch_unwind().await {
            Ok(output) => return output,
            Err(panic) => self.crash(name, Crash::Panicked, panic_message(&*panic)),
        }
        future::pending().await
    }

    /// Runs `work`, which must make progress at least once per `deadline`.
    pub(super) async fn with_deadline<T>(
        self: &Arc<Self>,
        name: &'static str,
        subject: String,
        deadline: Duration,
        work: impl Future<Output = T>,
    ) -> T {
        let fault = self.faults.take(name);
        let deadline = match fault {
            Some(InjectedFault::Hang) => TICK,
            Some(InjectedFault::Panic) | None => deadline,
        };

        let id = self.status().begin(name, subject, deadline);
        let guard = PassGuard {
            supervisor: Arc::clone(self),
            id,
        };

        if let Some(fault) = fault {
            fault.trigger().await;
        }
        CURRENT_PASS.scope(guard, work).await
    }

    /// Records the result of a pass. Returns true if it differs from the previous result.
    pub(super) fn record(&self, name: &'static str, error: Option<String>) -> bool {
        self.status().record(name, error, self.clock.now())
    }

    fn crash(&self, name: &'static str, crash: Crash, detail: &str) {
        // Hold the lock until the record is written, so that the daemon cannot restart first.
        let mut status = self.status();
        let delay = status.crash(name, crash, self.clock.now());
        tracing::error!(
            subsystem = "supervisor",
            "loop" = name,
            cause = crash.as_str(),
            detail,
            delay_seconds = delay.as_secs(),
            "loop crashed; restarting jacod"
        );

        let saved = serde_json::to_vec(status.crashes())
            .map_err(io::Error::other)
            .and_then(|json| self.files.replace(&self.crashes_file, &json));
        if let Err(error) = saved {
            tracing::warn!(subsystem = "supervisor", %error, "failed to write {CRASHES_FILE}");
        }

        self.crashed.notify_one();
    }
}

/// Resets the deadline of the current pass. Call it for each item in a series of slow operations.
/// Does nothing outside a pass, for example in an API call.
pub(crate) fn report_progress() {
    update_current_pass(Supervision::progress);
}

/// Suspends the deadline of the current pass during a wait that a restart would not shorten, such
/// as the wait for a leader.
pub(crate) async fn without_deadline<T>(wait: impl Future<Output = T>) -> T {
    struct Resume;

    impl Drop for Resume {
        fn drop(&mut self) {
            update_current_pass(Supervision::resume);
        }
    }

    update_current_pass(Supervision::suspend);
    let _resume = Resume;
    wait.await
}

fn update_current_pass(update: fn(&mut Supervision, PassId)) {
    let _ = CURRENT_PASS.try_with(|pass| update(&mut pass.supervisor.status(), pass.id));
}

/// A guard that ends a running pass when dropped, including on cancellation.
struct PassGuard {
    supervisor: Arc<Supervisor>,
    id: PassId,
}

impl Drop for PassGuard {
    fn drop(&mut self) {
        self.supervisor.status().end(self.id);
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or_default()
}
