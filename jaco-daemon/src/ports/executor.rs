//! The port that runs the daemon's tasks. The simulation replaces it to choose their order.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{future, thread};

use futures::FutureExt;
use futures::future::{BoxFuture, RemoteHandle};
use jaco_core::error::Error;
use tokio::sync::oneshot;

/// The runner of background work. Timers are always those of tokio.
pub trait Executor: Send + Sync + 'static {
    /// Runs a task to its end.
    fn spawn(&self, task: BoxFuture<'static, ()>);

    /// Runs work that would hold up other tasks.
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>);
}

impl dyn Executor {
    /// Runs a task until the handle is dropped.
    pub(crate) fn spawn_owned<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> RemoteHandle<T> {
        let (task, handle) = work.remote_handle();
        self.spawn(Box::pin(task));
        handle
    }

    /// Runs `work` to its end even if the caller stops waiting. Fails if it panics.
    pub(crate) async fn complete<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, result) = oneshot::channel();
        self.spawn(Box::pin(work.map(|output| drop(sender.send(output)))));
        result
            .await
            .map_err(|_| Error::internal("a task has panicked"))
    }

    /// Runs blocking work, and returns its result or its panic.
    pub(crate) async fn unblock<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> thread::Result<T> {
        let (sender, result) = oneshot::channel();
        self.spawn_blocking(Box::new(move || {
            drop(sender.send(catch_unwind(AssertUnwindSafe(work))));
        }));

        match result.await {
            Ok(result) => result,
            // The executor is shutting down, and will drop the caller too.
            Err(_) => future::pending().await,
        }
    }
}

/// The current tokio runtime.
#[derive(Default)]
#[non_exhaustive]
pub struct TokioExecutor;

#[expect(clippy::disallowed_methods, reason = "this implements the port")]
impl Executor for TokioExecutor {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        tokio::spawn(task);
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        tokio::task::spawn_blocking(work);
    }
}
