//! Pauses containers while their volume is copied, and guarantees that they are resumed.
//!
//! The guard resumes them within seconds unless the daemon keeps extending the pause. In case there
//! is no guard, a marker file lets the next start of the daemon resume them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{RemoteHandle, join_all};
use jaco_core::id::ReplicaId;
use jaco_core::ports::volume_guard::VolumeGuard;
use jaco_core::ports::volume_store::VolumeStore;
use tokio::sync::{Mutex, OwnedRwLockReadGuard, RwLock, watch};

use crate::ports::{Executor, FileSystem};

/// Interval between attempts to resume a container.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The time without an extension after which the guard ends a pause.
const GUARD_LIMIT: Duration = Duration::from_secs(5);
const EXTEND_INTERVAL: Duration = Duration::from_millis(500);

/// The paused replicas of this node.
pub(crate) struct Pauses {
    executor: Arc<dyn Executor>,
    files: Arc<dyn FileSystem>,
    store: Arc<dyn VolumeStore>,
    guard: Arc<dyn VolumeGuard>,
    /// A directory with a marker file for each paused replica.
    markers: PathBuf,
    /// Paused replicas, with one entry for each copy that needs them paused.
    replicas: Mutex<Vec<ReplicaId>>,
    /// The set of deliberately paused replicas, published for the runtime driver.
    shown: watch::Sender<BTreeSet<ReplicaId>>,
    /// Shared while commands start, and exclusive while a pause begins. Ending one needs no turn.
    turns: Arc<RwLock<()>>,
}

/// Keeps the containers of some replicas paused until it is dropped.
pub(super) struct Paused {
    pauses: Arc<Pauses>,
    replicas: Vec<ReplicaId>,
    /// The task that extends the pause. It ends if the guard has resumed the containers.
    extension: Option<RemoteHandle<()>>,
}

impl Pauses {
    /// Loads the replicas that a previous daemon process left paused.
    pub(super) fn new(
        executor: Arc<dyn Executor>,
        files: Arc<dyn FileSystem>,
        store: Arc<dyn VolumeStore>,
        guard: Arc<dyn VolumeGuard>,
        markers: PathBuf,
    ) -> Arc<Self> {
        let left = left_paused(&*files, &markers);
        Arc::new(Self {
            executor,
            files,
            store,
            guard,
            markers,
            shown: watch::Sender::new(left.iter().cloned().collect()),
            replicas: Mutex::new(left),
            turns: Arc::default(),
        })
    }

    /// Returns the replicas that are deliberately paused.
    pub(super) fn shown(&self) -> BTreeSet<ReplicaId> {
        self.shown.borrow().clone()
    }

    /// Waits until a replica is not paused, and defers new pauses until the result is dropped.
    pub(super) async fn defer(&self, replica: &ReplicaId) -> OwnedRwLockReadGuard<()> {
        let mut shown = self.shown.subscribe();

        loop {
            let turn = Arc::clone(&self.turns).read_owned().await;
            if !shown.borrow_and_update().contains(replica) {
                return turn;
            }

            drop(turn);
            shown.changed().await.expect("self holds the sender");
        }
    }

    /// Pauses the containers of `replicas`.
    pub(super) async fn begin(self: &Arc<Self>, replicas: Vec<ReplicaId>) -> Paused {
        let pauses = Arc::clone(self);
        // Use a separate task, so that a client disconnect cannot make the resume request overtake
        // the pause request.
        let task = self.executor.complete(async move {
            let _turn = Arc::clone(&pauses.turns).write_owned().await;
            let mut all = pauses.replicas.lock().await;
            all.extend(replicas.iter().cloned());
            let extension = pauses.arm_guard(&all).await;

            // Publish first, so that the runtime driver does not report them as paused.
            pauses.shown.send_replace(all.iter().cloned().collect());

            // A pause can wait for seconds, which must not prolong that of another volume.
            drop(all);
            join_all(replicas.iter().map(|replica| pauses.pause(replica))).await;

            Paused {
                pauses,
                replicas,
                extension,
            }
        });
        task.await.expect("pausing containers does not panic")
    }

    async fn pause(&self, replica: &ReplicaId) {
        let marker = self.markers.join(replica.as_str());
        let created = self.files.create_directory(&self.markers);
        if let Err(error) = created.and_then(|()| self.files.write(&marker, &[])) {
            tracing::warn!(subsystem = "runtime", %replica, %error, "failed to record pause");
        }

        if let Err(error) = self.store.pause(replica, true).await {
            tracing::warn!(subsystem = "runtime", %replica, %error, "failed to pause container");
        }
    }

    /// Sets the deadline at which the guard resumes `replicas`. The returned task extends it.
    async fn arm_guard(&self, replicas: &[ReplicaId]) -> Option<RemoteHandle<()>> {
        if replicas.is_empty() {
            return None;
        }
        if let Err(error) = self.guard.limit_pauses(replicas, GUARD_LIMIT).await {
            tracing::warn!(subsystem = "runtime", %error, "failed to limit pause");
            return None;
        }

        let guard = Arc::clone(&self.guard);
        let extension = self.executor.spawn_owned(async move {
            loop {
                tokio::time::sleep(EXTEND_INTERVAL).await;
                if !guard.extend_pauses(GUARD_LIMIT) {
                    return;
                }
            }
        });
        Some(extension)
    }

    /// Resumes the containers that a previous daemon process left paused.
    pub(super) async fn resume_stale(&self) {
        self.end(left_paused(&*self.files, &self.markers)).await;
    }

    /// Resumes all containers at shutdown. They would otherwise stay paused until the next start.
    pub(super) async fn end_all(&self) {
        let _turn = self.turns.read().await;
        let all = self.replicas.lock().await.clone();
        self.end(all).await;
    }

    /// Resumes the containers that no other copy needs paused, retrying until it succeeds.
    async fn end(&self, mut replicas: Vec<ReplicaId>) {
        let mut all = self.replicas.lock().await;
        for replica in &replicas {
            if let Some(at) = all.iter().position(|paused| paused == replica) {
                all.swap_remove(at);
            }
        }

        loop {
            let mut failed = Vec::new();
            for replica in replicas {
                if all.contains(&replica) {
                    continue;
                }
                if let Err(error) = self.store.pause(&replica, false).await {
                    tracing::warn!(subsystem = "runtime", %replica, %error, "failed to resume \
                        container");
                    failed.push(replica);
                } else {
                    let _ = self.files.remove(&self.markers.join(replica.as_str()));
                }
            }

            // A container that failed to resume is now reported as paused.
            self.shown.send_replace(all.iter().cloned().collect());
            if failed.is_empty() {
                // A stale order would only resume containers that are running.
                let _ = self.guard.limit_pauses(&all, GUARD_LIMIT).await;
                return;
            }

            drop(all);
            tokio::time::sleep(RETRY_AFTER).await;
            replicas = failed;
            all = self.replicas.lock().await;
        }
    }
}

fn left_paused(files: &dyn FileSystem, markers: &Path) -> Vec<ReplicaId> {
    files
        .list(markers)
        .into_iter()
        .map(ReplicaId::from)
        .collect()
}

impl Drop for Paused {
    fn drop(&mut self) {
        self.extension = None;

        let pauses = Arc::clone(&self.pauses);
        let replicas = std::mem::take(&mut self.replicas);
        self.pauses
            .executor
            .spawn(Box::pin(async move { pauses.end(replicas).await }));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use async_trait::async_trait;
    use jaco_core::id::ClusterId;
    use jaco_core::manifest::spec::VolumeSpec;
    use jaco_core::ports::RuntimeError;
    use jaco_core::ports::container_runtime::Archive;
    use jaco_core::ports::volume_store::LocalVolume;
    use jaco_core::volumes::OwnedVolume;
    use tokio::time::timeout;

    use super::*;
    use crate::ports::{HostFileSystem, TokioExecutor};

    /// A fake engine that fails some requests to resume a container before it complies.
    #[derive(Default)]
    struct SlowEngine {
        paused: watch::Sender<BTreeSet<ReplicaId>>,
        refusals: Mutex<u32>,
    }

    #[async_trait]
    impl VolumeStore for SlowEngine {
        async fn unlabelled(&self) -> Result<Vec<String>, RuntimeError> {
            unreachable!()
        }

        async fn labels(&self, _: &str) -> Result<Option<BTreeMap<String, String>>, RuntimeError> {
            unreachable!()
        }

        async fn empty_since(
            &self,
            _: &str,
        ) -> Result<Option<jaco_core::time::Timestamp>, RuntimeError> {
            unreachable!()
        }

        async fn pause(&self, replica: &ReplicaId, pause: bool) -> Result<(), RuntimeError> {
            let mut refusals = self.refusals.lock().await;
            if !pause && *refusals > 0 {
                *refusals -= 1;
                return Err(RuntimeError::Unreachable("timed out".to_owned()));
            }
            self.paused.send_modify(|all| {
                if pause {
                    all.insert(replica.clone())
                } else {
                    all.remove(replica)
                };
            });
            Ok(())
        }

        async fn list(&self, _: &ClusterId) -> Result<Vec<LocalVolume>, RuntimeError> {
            unreachable!()
        }
        async fn is_empty(&self, _: &VolumeSpec) -> Result<bool, RuntimeError> {
            unreachable!()
        }
        async fn fill(&self, _: &str, _: Box<dyn Archive>) -> Result<(), RuntimeError> {
            unreachable!()
        }
        async fn remove_volume(&self, _: &str) -> Result<(), RuntimeError> {
            unreachable!()
        }
        async fn close_all(&self) -> Result<(), RuntimeError> {
            unreachable!()
        }
    }

    /// A guard that cannot be started.
    struct NoGuard;

    #[async_trait]
    impl VolumeGuard for NoGuard {
        async fn limit_pauses(&self, _: &[ReplicaId], _: Duration) -> Result<(), RuntimeError> {
            Err(RuntimeError::Refused("no guard".to_owned()))
        }

        async fn set_leases(&self, _: BTreeMap<OwnedVolume, Duration>) -> Result<(), RuntimeError> {
            unreachable!()
        }
        fn extend_pauses(&self, _: Duration) -> bool {
            unreachable!()
        }
        async fn has_writers(&self, _: &[OwnedVolume], _: &[String]) -> Result<bool, RuntimeError> {
            unreachable!()
        }
        fn has_killed(&self, _: &str) -> bool {
            unreachable!()
        }
    }

    fn replicas() -> Vec<ReplicaId> {
        vec![ReplicaId::from("shop-db-1".to_owned())]
    }

    fn open(engine: &Arc<SlowEngine>, markers: PathBuf) -> Arc<Pauses> {
        Pauses::new(
            Arc::new(TokioExecutor),
            Arc::new(HostFileSystem),
            Arc::clone(engine) as _,
            Arc::new(NoGuard),
            markers,
        )
    }

    #[tokio::test(start_paused = true)]
    async fn commands_and_pauses_take_turns() {
        let engine = Arc::new(SlowEngine::default());
        let dir = tempfile::tempdir().unwrap();
        let pauses = open(&engine, dir.path().join("paused"));
        let database = replicas().remove(0);

        let deferral = pauses.defer(&database).await;
        let mut beginning = Box::pin(pauses.begin(replicas()));
        assert!(timeout(GUARD_LIMIT, &mut beginning).await.is_err());
        drop(deferral);
        let paused = beginning.await;

        let mut waiting = Box::pin(pauses.defer(&database));
        assert!(timeout(GUARD_LIMIT, &mut waiting).await.is_err());
        drop(pauses.defer(&ReplicaId::new("shop-web-1")).await);

        drop(paused);
        let _deferral = waiting.await;
        assert!(engine.paused.borrow().is_empty());
    }

    #[tokio::test]
    async fn containers_resume_after_engine_error_or_daemon_kill() {
        let engine = Arc::new(SlowEngine::default());
        let dir = tempfile::tempdir().unwrap();
        let markers = dir.path().join("paused");
        let pauses = open(&engine, markers.clone());
        // Leak the guard to simulate a killed process.
        std::mem::forget(pauses.begin(replicas()).await);
        *engine.refusals.lock().await = 1;
        let restarted = open(&engine, markers.clone());
        assert_eq!(restarted.shown(), replicas().into_iter().collect());
        restarted.resume_stale().await;
        assert!(engine.paused.borrow().is_empty() && restarted.shown().is_empty());
        assert!(left_paused(&HostFileSystem, &markers).is_empty());
    }
}
