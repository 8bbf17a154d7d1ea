//! Creates backups of the cluster's state. A scheduled backup replaces an older one only after a
//! test restore has reproduced the state.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::cluster::backup::job::Job;
use jaco_core::cluster::blobs::{named, named_by};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::health::view::cluster::hash;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::{BackupStore, BackupStoreError, DataDisk};

use super::blobs::{BlobError, BlobService};
use crate::member::LocalMember;
use crate::ports::{BackupError, BackupMedia};

/// A backup that was stored and verified.
#[derive(Debug)]
pub(crate) struct TakenBackup {
    pub(crate) bytes: u64,
    /// The reason why older backups could not be removed.
    pub(crate) prune_error: Option<BackupStoreError>,
}

/// Creates manual and scheduled backups.
pub(crate) struct BackupService {
    pub(crate) member: LocalMember,
    pub(crate) blobs: Arc<BlobService>,
    pub(crate) disk: Arc<dyn DataDisk>,
    pub(crate) media: Arc<dyn BackupMedia>,
}

impl BackupService {
    /// Returns an encrypted archive of a state and the blobs that it uses.
    ///
    /// # Errors
    ///
    /// Returns `storage_failed` if a blob is missing on all members.
    pub(crate) async fn archive(
        &self,
        state: Arc<ClusterState>,
    ) -> Result<Box<dyn Archive>, Error> {
        for hash in named(&state) {
            let fetched = self.blobs.fetch([hash.clone()], None).await;
            fetched.map_err(|reason| lost(&state, &hash, &reason))?;
        }

        let term = self.member.consensus.status().term;
        let meta = BackupMeta::of(&state, term, env!("CARGO_PKG_VERSION"))?;
        let media = Arc::clone(&self.media);
        self.member
            .executor
            .unblock(move || media.write(&meta, &state))
            .await
            .map_err(|_| Error::internal("the backup has panicked"))?
    }

    /// Checks that files can be created, read, listed and removed at a destination.
    pub(crate) async fn check(&self, destination: &Destination) -> Result<(), BackupError> {
        let store = self.media.store(destination)?;
        let name = format!("jaco-test-of-{}", self.member.name);
        let text = b"a test of `jaco backup schedule`".to_vec();
        store.put(&name, Box::new(SingleChunk(Some(text)))).await?;

        // Remove the file even if it cannot be read or listed.
        let read = store.get(&name).await;
        let listed = store.names().await;
        store.remove(&name).await?;
        read.and(listed)?;
        Ok(())
    }

    /// Stores a scheduled backup, verifies it and then removes expired backups.
    pub(crate) async fn take(
        &self,
        job: &mut Job,
        state: Arc<ClusterState>,
    ) -> Result<TakenBackup, BackupError> {
        let store = self.media.store(&job.destination)?;

        // The backup's temporary copies share the disk with the raft log.
        self.disk
            .require_room(job.room())
            .map_err(|source| BackupError::NoRoom {
                path: self.disk.path(),
                source,
            })?;

        let names = store.names().await?;
        for name in job.partial_files(&names) {
            store.remove(name).await?;
        }
        job.avoid_names(&names);

        let archive = self.archive(Arc::clone(&state)).await?;
        let bytes = store.put(&job.name, archive).await?;
        if let Err(error) = self.verify(&*store, &job.name, state).await {
            // Delete it, so that it cannot be mistaken for a valid backup.
            let _ = store.remove(&job.name).await;
            return Err(BackupError::NotRestorable(Box::new(error)));
        }

        store.keep(&job.name).await?;
        let prune_error = prune(&*store, job).await.err();
        Ok(TakenBackup { bytes, prune_error })
    }

    async fn verify(
        &self,
        store: &dyn BackupStore,
        name: &str,
        saved: Arc<ClusterState>,
    ) -> Result<(), BackupError> {
        let file = store.get(name).await?;
        let media = Arc::clone(&self.media);
        let compare = move || {
            if hash(&media.restore(file)?) == hash(&saved) {
                Ok(())
            } else {
                Err(BackupError::StateDiffers)
            }
        };
        self.member
            .executor
            .unblock(compare)
            .await
            .map_err(|_| Error::internal("the backup has panicked"))?
    }
}

async fn prune(store: &dyn BackupStore, job: &Job) -> Result<(), BackupStoreError> {
    for name in job.expired(&store.names().await?) {
        store.remove(name).await?;
    }
    Ok(())
}

/// An archive that is entirely in memory.
pub(super) struct SingleChunk(pub(super) Option<Vec<u8>>);

#[async_trait]
impl Archive for SingleChunk {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        self.0.take().map(Ok)
    }
}

/// Returns the error for a blob that no member has, naming its owner. This happens only if several
/// disks are damaged.
fn lost(state: &ClusterState, hash: &str, reason: &BlobError) -> Error {
    let mut names = state.deployments.keys();
    let owner = names.find(|name| named_by(state, name).contains(hash));
    let message = match owner {
        Some(name) => {
            format!("a file of deployment \"{name}\" is missing on all nodes: apply it again")
        }
        None => "a cluster secret or config is missing on all nodes: set it again".to_owned(),
    };
    Error::new(ErrorCode::StorageFailed, message).with("reason", reason)
}
