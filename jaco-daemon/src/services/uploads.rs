//! Caches the parts of pushed images, so that they are not sent again after an interrupted push or
//! for an image with the same layers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::id::DeploymentName;
use jaco_core::images::layers::PushScope;
use jaco_core::images::push::{Part, has_room, is_kept, stale};
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::control_plane::Parts;
use jaco_core::ports::{BlobStore, Clock, DataDisk};
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

use crate::supervisor::report_progress;

const PART_LOST: &str = "an uploaded layer is missing: push the image again";

/// The cache of image parts on this node.
#[derive(Clone)]
pub(crate) struct Uploads {
    disk: Arc<dyn DataDisk>,
    clock: Arc<dyn Clock>,
    store: Arc<dyn BlobStore>,
    /// Held for reading by each push that relies on the cache, and for writing while pruning.
    pushes: Arc<RwLock<()>>,
    /// The deployments that have sent each part since the daemon started, and so may name it.
    senders: Arc<Mutex<BTreeMap<String, BTreeSet<DeploymentName>>>>,
}

impl Uploads {
    pub(crate) fn new(
        disk: Arc<dyn DataDisk>,
        clock: Arc<dyn Clock>,
        store: Arc<dyn BlobStore>,
    ) -> Self {
        Self {
            disk,
            clock,
            store,
            pushes: Arc::default(),
            senders: Arc::default(),
        }
    }

    /// Returns the hashes of all cached parts.
    pub(crate) async fn held(&self) -> BTreeSet<String> {
        let held = self.store.list().await.unwrap_or_default();
        held.into_keys().collect()
    }

    /// Returns the hashes of the cached parts that a push may name.
    pub(crate) async fn held_for(&self, scope: &PushScope) -> BTreeSet<String> {
        let mut held = self.held().await;
        held.retain(|hash| self.is_in_scope(scope, hash));
        held
    }

    fn is_in_scope(&self, scope: &PushScope, hash: &str) -> bool {
        match scope {
            PushScope::All => true,
            PushScope::Deployment(name) => self
                .senders
                .lock()
                .get(hash)
                .is_some_and(|senders| senders.contains(name)),
        }
    }

    /// Removes expired and excess parts, unless a push is in progress.
    pub(crate) async fn prune(&self) {
        let Ok(_guard) = self.pushes.try_write() else {
            return;
        };

        let held = self.store.list().await.unwrap_or_default();
        let stale = if self.has_room() {
            stale(&held, self.clock.now())
        } else {
            held.into_keys().collect()
        };
        self.forget(stale).await;
    }

    /// Removes all parts. A push that relies on one fails, and the next one sends everything.
    pub(crate) async fn clear(&self) {
        self.forget(self.held().await).await;
    }

    fn has_room(&self) -> bool {
        self.disk.usage().is_some_and(has_room)
    }

    /// Assembles the complete archive from received and cached parts, and caches the received ones.
    pub(crate) fn assemble(&self, scope: PushScope, parts: Box<dyn Parts>) -> Box<dyn Archive> {
        let uploads = self.clone();
        let using = Arc::clone(&self.pushes).try_read_owned().ok();
        Box::new(AssembledImage {
            uploads,
            scope,
            parts,
            _using: using,
        })
    }

    async fn keep(&self, scope: &PushScope, bytes: &[u8]) {
        if !is_kept(bytes) || !self.has_room() {
            return;
        }

        // Caching is best effort: an uncached part is sent again next time.
        if let Ok(hash) = self.store.put(bytes.to_vec()).await
            && let PushScope::Deployment(name) = scope
        {
            self.senders
                .lock()
                .entry(hash)
                .or_default()
                .insert(name.clone());
        }
    }

    async fn get(&self, scope: &PushScope, hash: &str) -> Option<Vec<u8>> {
        if !self.is_in_scope(scope, hash) {
            return None;
        }

        if let Ok(Some(bytes)) = self.store.get(hash).await {
            let _ = self.store.touch(hash).await.is_ok();
            return Some(bytes);
        }

        self.clear().await;
        None
    }

    async fn forget(&self, hashes: impl IntoIterator<Item = String>) {
        for hash in hashes {
            report_progress();
            self.senders.lock().remove(&hash);
            if let Err(error) = self.store.remove(&hash).await {
                tracing::warn!(subsystem = "runtime", %error, "failed to remove cached image \
                    layer");
            }
        }
    }
}

struct AssembledImage {
    uploads: Uploads,
    scope: PushScope,
    parts: Box<dyn Parts>,
    _using: Option<OwnedRwLockReadGuard<()>>,
}

#[async_trait]
impl Archive for AssembledImage {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        match self.parts.next().await? {
            Ok(Part::Sent(bytes)) => {
                self.uploads.keep(&self.scope, &bytes).await;
                Some(Ok(bytes))
            }
            Ok(Part::Kept(hash)) => Some(
                self.uploads
                    .get(&self.scope, &hash)
                    .await
                    .ok_or_else(|| PART_LOST.to_owned()),
            ),
            Err(reason) => Some(Err(reason)),
        }
    }
}
