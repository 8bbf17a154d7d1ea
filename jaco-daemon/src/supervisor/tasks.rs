//! Supervised tasks: work for one replica, domain or receiver that is too slow for a pass.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use futures::future::{BoxFuture, RemoteHandle};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use jaco_core::node::health::supervision::TASK_DEADLINE;

use super::monitor::Supervisor;

impl Supervisor {
    /// Runs a task in the background. All tasks with the same name share one status.
    pub(crate) fn spawn_task(
        self: &Arc<Self>,
        name: &'static str,
        subject: &str,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        let task = Arc::clone(self).run_task(name, subject.to_owned(), Box::pin(work));
        self.spawn(Box::pin(task));
    }

    async fn run_task(
        self: Arc<Self>,
        name: &'static str,
        subject: String,
        work: BoxFuture<'static, ()>,
    ) {
        let work = self.with_deadline(name, subject, TASK_DEADLINE, work);
        self.catch_panic(name, self.unless_halted(work)).await;
        self.record(name, None);
    }
}

/// The tasks of one reconciler, at most one per key.
pub(crate) struct TaskSet<K> {
    supervisor: Arc<Supervisor>,
    name: &'static str,
    tasks: FuturesUnordered<RemoteHandle<K>>,
    busy: BTreeSet<K>,
}

impl<K: Clone + Display + Ord + Send + 'static> TaskSet<K> {
    pub(crate) fn new(supervisor: &Arc<Supervisor>, name: &'static str) -> Self {
        Self {
            supervisor: Arc::clone(supervisor),
            name,
            tasks: FuturesUnordered::new(),
            busy: BTreeSet::new(),
        }
    }

    /// Returns the keys that have a task. Only [`Self::finished`] frees a key, so a snapshot taken
    /// after that call contains the writes of every task that is not listed.
    pub(crate) fn busy(&self) -> &BTreeSet<K> {
        &self.busy
    }

    pub(crate) fn spawn(&mut self, key: K, work: impl Future<Output = ()> + Send + 'static) {
        let task =
            Arc::clone(&self.supervisor).run_task(self.name, key.to_string(), Box::pin(work));
        self.busy.insert(key.clone());
        self.tasks
            .push(self.supervisor.executor.spawn_owned(task.map(|()| key)));
    }

    /// Waits until at least one task has finished.
    pub(crate) async fn finished(&mut self) {
        let Some(first) = self.tasks.next().await else {
            return std::future::pending().await;
        };

        let others = std::iter::from_fn(|| self.tasks.next().now_or_never().flatten());
        for key in others.chain([first]) {
            self.busy.remove(&key);
        }
    }

    pub(crate) fn cancel_all(&mut self) {
        self.tasks = FuturesUnordered::new();
        self.busy.clear();
    }
}
