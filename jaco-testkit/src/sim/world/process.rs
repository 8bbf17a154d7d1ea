//! Runs all tasks of a simulation in a seeded order, grouped into processes that can be frozen or
//! killed.
//!
//! The next task is drawn from the sorted list of ready tasks. The order in which they were woken,
//! which tokio's channels randomize, therefore has no effect.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use jaco_daemon::ports::Executor;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tracing::Instrument;

use super::dice::Dice;

/// More polls than this at one instant mean that a loop is spinning.
const MAX_POLLS: u32 = 100_000;

/// The tasks of one run.
#[derive(Clone, Default)]
pub(crate) struct TaskQueue {
    tasks: Arc<Mutex<TaskTable>>,
    ready: Arc<Mutex<ReadyTasks>>,
}

#[derive(Default)]
struct TaskTable {
    /// A slot is empty while its task is polled, and after that has ended.
    slots: Vec<Option<QueuedTask>>,
    free: Vec<usize>,
}

#[derive(Default)]
struct ReadyTasks {
    slots: Vec<usize>,
    runner: Option<Waker>,
}

struct QueuedTask {
    future: BoxFuture<'static, ()>,
    status: Arc<Mutex<ProcessStatus>>,
    waker: Waker,
}

struct TaskWaker {
    slot: usize,
    ready: Arc<Mutex<ReadyTasks>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ProcessStatus {
    Running,
    Frozen,
    Dead,
}

/// A group of tasks that stop together.
#[derive(Clone)]
pub(crate) struct SimProcess {
    /// Names the process in the log of a replay.
    pub(crate) span: tracing::Span,
    queue: TaskQueue,
    status: Arc<Mutex<ProcessStatus>>,
}

impl TaskQueue {
    pub(crate) fn process(&self) -> SimProcess {
        SimProcess {
            span: tracing::Span::none(),
            queue: self.clone(),
            status: Arc::new(Mutex::new(ProcessStatus::Running)),
        }
    }

    /// Runs tasks. Returns only if they keep time from advancing.
    pub(crate) async fn run_until_livelock(&self, dice: &Dice) {
        let runner = std::future::poll_fn(|context| {
            for _ in 0..MAX_POLLS {
                let mut ready = self.ready.lock();
                if ready.slots.is_empty() {
                    ready.runner = Some(context.waker().clone());
                    return Poll::Pending;
                }

                let chosen = dice.below(ready.slots.len());
                let slot = ready.slots.remove(chosen);
                drop(ready);
                self.poll_task(slot);
            }
            Poll::Ready(())
        });
        tokio::task::unconstrained(runner).await;
    }

    /// Drops all tasks, including those that their destructors start.
    pub(crate) fn clear(&self) {
        loop {
            let tasks = std::mem::take(&mut *self.tasks.lock());
            if tasks.slots.is_empty() {
                return;
            }
        }
    }

    fn poll_task(&self, slot: usize) {
        let Some(mut task) = self.tasks.lock().slots[slot].take() else {
            return;
        };

        let status = *task.status.lock();
        let has_ended = match status {
            ProcessStatus::Running => task
                .future
                .poll_unpin(&mut Context::from_waker(&task.waker))
                .is_ready(),
            ProcessStatus::Frozen => false,
            ProcessStatus::Dead => true,
        };

        if has_ended {
            self.tasks.lock().free.push(slot);
        } else {
            self.tasks.lock().slots[slot] = Some(task);
        }
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        let mut ready = self.ready.lock();
        if let Err(position) = ready.slots.binary_search(&self.slot) {
            ready.slots.insert(position, self.slot);
        }
        if let Some(runner) = ready.runner.take() {
            runner.wake();
        }
    }
}

impl SimProcess {
    /// Starts a task in this process.
    pub(crate) fn start(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn(Box::pin(work));
    }

    /// Runs `work` in this process, even if the caller stops waiting. Returns `None` if the process
    /// dies first.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (sender, result) = oneshot::channel();
        let process = self.clone();
        self.start(work.map(move |output| {
            if !process.is_dead() {
                let _ = sender.send(output);
            }
        }));
        result.await.ok()
    }

    pub(crate) fn is_running(&self) -> bool {
        *self.status.lock() == ProcessStatus::Running
    }

    pub(crate) fn is_dead(&self) -> bool {
        *self.status.lock() == ProcessStatus::Dead
    }

    /// Drops all tasks. The current one continues until its next wait, but ports ignore its calls.
    pub(crate) fn kill(&self) {
        self.set_status(ProcessStatus::Dead);
    }

    /// Stops the process for a while, as SIGSTOP does. Its clocks keep running.
    pub(crate) async fn freeze(&self, duration: Duration) {
        self.set_status(ProcessStatus::Frozen);
        sleep(duration).await;
        self.set_status(ProcessStatus::Running);
    }

    fn set_status(&self, status: ProcessStatus) {
        if self.is_dead() {
            return;
        }

        *self.status.lock() = status;
        // The current task is not in its slot, so wake them all.
        self.queue.ready.lock().slots = (0..self.queue.tasks.lock().slots.len()).collect();
    }
}

impl Executor for SimProcess {
    fn spawn(&self, future: BoxFuture<'static, ()>) {
        let mut tasks = self.queue.tasks.lock();
        let slot = tasks.free.pop().unwrap_or_else(|| {
            tasks.slots.push(None);
            tasks.slots.len() - 1
        });

        let ready = Arc::clone(&self.queue.ready);
        let waker = Waker::from(Arc::new(TaskWaker { slot, ready }));
        waker.wake_by_ref();
        tasks.slots[slot] = Some(QueuedTask {
            future: Box::pin(future.instrument(self.span.clone())),
            status: Arc::clone(&self.status),
            waker,
        });
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        self.start(async { work() });
    }
}
