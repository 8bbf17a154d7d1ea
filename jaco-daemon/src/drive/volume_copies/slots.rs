//! Limits the workers of a node, and so their memory, without letting a slow copy hold up others.
//!
//! Copies start one after another, which suffices while they are short. One that takes longer than
//! [`HEAD_START`] continues, and lets the next one start next to it, up to the limits below.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::RemoteHandle;
use jaco_core::id::DeploymentName;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::ports::Executor;

const HEAD_START: Duration = Duration::from_secs(10);
/// Maximum number of copies of one kind, for one deployment and for all.
const MAX_PER_DEPLOYMENT: usize = 3;
const MAX_PER_NODE: usize = 8;

/// The queues for each kind of copy.
pub(crate) struct WorkerSlots {
    pub(super) backups: WorkerQueue,
    pub(super) standby: WorkerQueue,
    /// For the stages during which the service still runs. Later ones do not wait.
    pub(super) transfers: WorkerQueue,
    /// For the restores and scrubs of previews, which count for their parent.
    pub(super) previews: WorkerQueue,
}

impl WorkerSlots {
    pub(crate) fn new(executor: &Arc<dyn Executor>) -> Self {
        Self {
            backups: WorkerQueue::new(Arc::clone(executor), 1, HEAD_START),
            standby: WorkerQueue::new(Arc::clone(executor), 2, HEAD_START),
            transfers: WorkerQueue::new(Arc::clone(executor), MAX_PER_NODE, HEAD_START),
            previews: WorkerQueue::new(Arc::clone(executor), 2, HEAD_START),
        }
    }
}

pub(super) struct WorkerQueue {
    executor: Arc<dyn Executor>,
    deployments: Mutex<BTreeMap<DeploymentName, Weak<Semaphore>>>,
    node: Arc<Semaphore>,
    /// The copies that are still within their head start.
    starting: Arc<Semaphore>,
    head_start: Duration,
}

/// The permission to run a worker, until it is dropped.
pub(super) struct WorkerSlot {
    own: OwnedSemaphorePermit,
    _shared: OwnedSemaphorePermit,
    /// The task that holds the permit of the head start.
    _head_start: RemoteHandle<()>,
}

impl WorkerQueue {
    fn new(executor: Arc<dyn Executor>, starting: usize, head_start: Duration) -> Self {
        Self {
            executor,
            deployments: Mutex::default(),
            node: Arc::new(Semaphore::new(MAX_PER_NODE)),
            starting: Arc::new(Semaphore::new(starting)),
            head_start,
        }
    }

    pub(super) async fn acquire(&self, deployment: &DeploymentName) -> WorkerSlot {
        let own = acquire(self.of_deployment(deployment)).await;
        let shared = acquire(Arc::clone(&self.node)).await;
        let starting = acquire(Arc::clone(&self.starting)).await;

        let elapsed = tokio::time::sleep(self.head_start);
        let head_start = self.executor.spawn_owned(async move {
            elapsed.await;
            drop(starting);
        });

        WorkerSlot {
            own,
            _shared: shared,
            _head_start: head_start,
        }
    }

    fn of_deployment(&self, name: &DeploymentName) -> Arc<Semaphore> {
        let mut deployments = self.deployments.lock();
        deployments.retain(|_, semaphore| semaphore.strong_count() > 0);

        let existing = deployments.get(name).and_then(Weak::upgrade);
        let semaphore = existing.unwrap_or_else(|| Arc::new(Semaphore::new(MAX_PER_DEPLOYMENT)));
        deployments.insert(name.clone(), Arc::downgrade(&semaphore));
        semaphore
    }
}

impl WorkerSlot {
    /// Frees what other deployments wait for, before a command of the user's runs.
    pub(super) fn into_own_share(self) -> OwnedSemaphorePermit {
        self.own
    }
}

async fn acquire(semaphore: Arc<Semaphore>) -> OwnedSemaphorePermit {
    let permit = semaphore.acquire_owned().await;
    permit.expect("the semaphore is never closed")
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn slow_copies_hold_up_only_their_own_deployment() {
        let queue = WorkerQueue::new(
            Arc::new(crate::ports::TokioExecutor),
            1,
            Duration::from_millis(1),
        );
        let blog = "blog".into();
        let shop = "shop".into();
        let patience = Duration::from_secs(60);

        let mut slow = Vec::new();
        for _ in 0..MAX_PER_DEPLOYMENT {
            slow.push(timeout(patience, queue.acquire(&blog)).await.unwrap());
        }

        assert!(
            timeout(Duration::from_millis(50), queue.acquire(&blog))
                .await
                .is_err()
        );
        assert!(timeout(patience, queue.acquire(&shop)).await.is_ok());
    }
}
