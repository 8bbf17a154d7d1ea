//! Pauses containers while their volume is copied, and continues them whatever happens.
//!
//! A file for each is written before it is paused, so that a daemon that is killed during a copy
//! continues them when it starts again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::id::ReplicaId;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_store::VolumeStore;
use tokio::sync::{Mutex, mpsc, oneshot, watch};

/// The longest wait of a copy for a client that does not read: its containers are paused.
pub(super) const MAX_STALL: Duration = Duration::from_secs(60);
/// The time between two attempts to continue a container.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The paused replicas of this node.
pub(super) struct Pauses {
    store: Arc<dyn VolumeStore>,
    /// A directory with a file for each paused replica.
    notes: PathBuf,
    /// Once for each copy that they wait for.
    replicas: Mutex<Vec<ReplicaId>>,
    /// Those that are paused on purpose, for the runtime driver.
    shown: watch::Sender<BTreeSet<ReplicaId>>,
}

/// Replicas whose containers are paused until this is dropped.
pub(super) struct Paused {
    pauses: Arc<Pauses>,
    replicas: Vec<ReplicaId>,
}

impl Pauses {
    /// Reads which containers an earlier daemon has left paused.
    pub(super) fn new(store: Arc<dyn VolumeStore>, notes: PathBuf) -> Arc<Self> {
        let left = left_paused(&notes);
        Arc::new(Self {
            store,
            notes,
            shown: watch::Sender::new(left.iter().cloned().collect()),
            replicas: Mutex::new(left),
        })
    }

    /// The replicas that are paused on purpose.
    pub(super) fn shown(&self) -> BTreeSet<ReplicaId> {
        self.shown.borrow().clone()
    }

    /// Pauses the containers of these replicas.
    pub(super) async fn begin(self: &Arc<Self>, replicas: Vec<ReplicaId>) -> Paused {
        let pauses = Arc::clone(self);
        // A task of its own: if the client leaves now, the engine must not pause a container after
        // it was asked to continue it.
        let begun = tokio::spawn(async move {
            let mut all = pauses.replicas.lock().await;
            all.extend(replicas.iter().cloned());
            // First, so that the runtime driver does not report them as paused.
            pauses.shown.send_replace(all.iter().cloned().collect());
            for replica in &replicas {
                let noted = std::fs::create_dir_all(&pauses.notes)
                    .and_then(|()| std::fs::write(pauses.notes.join(replica.as_str()), ""));
                if let Err(error) = noted {
                    tracing::warn!(subsystem = "runtime", %replica, %error, "note its pause");
                }
                if let Err(error) = pauses.store.pause(replica, true).await {
                    tracing::warn!(subsystem = "runtime", %replica, %error, "pause container");
                }
            }
            drop(all);
            Paused { pauses, replicas }
        });
        begun.await.expect("pausing containers does not panic")
    }

    /// Continues the containers that an earlier daemon has left paused.
    pub(super) async fn continue_left(&self) {
        self.end(left_paused(&self.notes)).await;
    }

    /// Continues all containers, as the daemon stops: nothing else would until it runs again.
    pub(super) async fn end_all(&self) {
        let all = self.replicas.lock().await.clone();
        self.end(all).await;
    }

    /// Continues the containers that no other copy needs paused, and tries until it is done.
    async fn end(&self, mut replicas: Vec<ReplicaId>) {
        let mut all = self.replicas.lock().await;
        for replica in &replicas {
            if let Some(at) = all.iter().position(|one| one == replica) {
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
                    tracing::warn!(subsystem = "runtime", %replica, %error, "continue container");
                    failed.push(replica);
                } else {
                    let _ = std::fs::remove_file(self.notes.join(replica.as_str()));
                }
            }
            // One that stays paused is reported as such.
            self.shown.send_replace(all.iter().cloned().collect());
            drop(all);
            if failed.is_empty() {
                return;
            }
            tokio::time::sleep(RETRY_AFTER).await;
            replicas = failed;
            all = self.replicas.lock().await;
        }
    }
}

fn left_paused(notes: &Path) -> Vec<ReplicaId> {
    let files = std::fs::read_dir(notes).into_iter().flatten().flatten();
    let names = files.filter_map(|file| file.file_name().into_string().ok());
    names.map(ReplicaId::from).collect()
}

impl Drop for Paused {
    fn drop(&mut self) {
        let pauses = Arc::clone(&self.pauses);
        let replicas = std::mem::take(&mut self.replicas);
        tokio::spawn(async move { pauses.end(replicas).await });
    }
}

/// An archive of a volume whose containers are paused until all of it was read, or the client has
/// read nothing for `max_stall`.
pub(super) fn while_paused(
    mut archive: Box<dyn Archive>,
    paused: Paused,
    max_stall: Duration,
) -> Box<dyn Archive> {
    let (sender, pieces) = mpsc::channel(1);
    let (stalled, has_stalled) = oneshot::channel();
    tokio::spawn(async move {
        let _paused = paused;
        loop {
            let next = tokio::select! {
                next = archive.next() => next,
                () = sender.closed() => return,
            };
            let Some(piece) = next else { return };
            match tokio::time::timeout(max_stall, sender.send(piece)).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return,
                Err(_) => {
                    let limit = max_stall.as_secs();
                    let reason = format!(
                        "the client read nothing for {limit} s, and the containers that use the \
                         volume cannot stay paused for longer"
                    );
                    let _ = stalled.send(reason);
                    return;
                }
            }
        }
    });
    Box::new(Copied {
        pieces,
        has_stalled: Some(has_stalled),
    })
}

struct Copied {
    pieces: mpsc::Receiver<Result<Vec<u8>, String>>,
    /// Gives the reason if the copy ended early.
    has_stalled: Option<oneshot::Receiver<String>>,
}

#[async_trait]
impl Archive for Copied {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        if let Some(piece) = self.pieces.recv().await {
            return Some(piece);
        }
        let reason = self.has_stalled.take()?.await;
        reason.ok().map(Err)
    }
}

#[cfg(test)]
mod tests {
    use jaco_core::id::ClusterId;
    use jaco_core::manifest::spec::VolumeSpec;
    use jaco_core::ports::RuntimeError;
    use jaco_core::ports::volume_store::LocalVolume;

    use super::*;

    /// An engine that continues a container only when asked for the second time.
    #[derive(Default)]
    struct SlowEngine {
        paused: watch::Sender<BTreeSet<ReplicaId>>,
        refusals: Mutex<u32>,
    }

    #[async_trait]
    impl VolumeStore for SlowEngine {
        async fn pause(&self, replica: &ReplicaId, pause: bool) -> Result<(), RuntimeError> {
            let mut refusals = self.refusals.lock().await;
            if !pause && *refusals > 0 {
                *refusals -= 1;
                return Err(RuntimeError::Unreachable("it hangs".to_owned()));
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
        async fn read(&self, _: &str) -> Result<Box<dyn Archive>, RuntimeError> {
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

    impl SlowEngine {
        async fn continued(&self) {
            let mut paused = self.paused.subscribe();
            paused.wait_for(BTreeSet::is_empty).await.unwrap();
        }
    }

    /// An archive without an end.
    struct Endless;

    #[async_trait]
    impl Archive for Endless {
        async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
            Some(Ok(vec![0]))
        }
    }

    fn replicas() -> Vec<ReplicaId> {
        vec![ReplicaId::from("shop-db-1".to_owned())]
    }

    #[tokio::test]
    async fn containers_continue_when_the_client_leaves_or_stalls() {
        let (engine, dir) = (
            Arc::new(SlowEngine::default()),
            tempfile::tempdir().unwrap(),
        );
        let pauses = Pauses::new(Arc::clone(&engine) as _, dir.path().join("paused"));
        let paused = pauses.begin(replicas()).await;
        assert!(!engine.paused.borrow().is_empty());
        let mut left = while_paused(Box::new(Endless), paused, MAX_STALL);
        assert!(left.next().await.unwrap().is_ok());
        drop(left);
        engine.continued().await;

        let paused = pauses.begin(replicas()).await;
        let mut stalled = while_paused(Box::new(Endless), paused, Duration::from_millis(1));
        engine.continued().await;
        let mut last = None;
        while let Some(piece) = stalled.next().await {
            last = Some(piece);
        }
        assert!(last.unwrap().is_err());
    }

    #[tokio::test]
    async fn containers_continue_when_the_engine_refuses_or_the_daemon_was_killed() {
        let (engine, dir) = (
            Arc::new(SlowEngine::default()),
            tempfile::tempdir().unwrap(),
        );
        let notes = dir.path().join("paused");
        let pauses = Pauses::new(Arc::clone(&engine) as _, notes.clone());
        // As if its process had ended.
        std::mem::forget(pauses.begin(replicas()).await);
        *engine.refusals.lock().await = 1;
        let restarted = Pauses::new(Arc::clone(&engine) as _, notes.clone());
        assert_eq!(restarted.shown(), replicas().into_iter().collect());
        restarted.continue_left().await;
        assert!(engine.paused.borrow().is_empty() && restarted.shown().is_empty());
        assert!(left_paused(&notes).is_empty());
    }
}
