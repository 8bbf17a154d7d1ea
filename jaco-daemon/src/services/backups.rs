//! Exports the cluster's state as an archive.

use std::sync::Arc;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::cluster::blobs::{named, named_by};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::container_runtime::Archive;

use super::blobs::{BlobError, BlobService};
use crate::member::LocalMember;
use crate::ports::BackupMedia;

/// The service behind `jaco cluster export`.
pub(crate) struct BackupService {
    pub(crate) member: LocalMember,
    pub(crate) blobs: Arc<BlobService>,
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
