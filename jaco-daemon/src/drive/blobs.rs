//! Blob driver: fetches the blobs that revisions use, and deletes unused blobs and image parts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::id::DeploymentName;
use jaco_core::node::health::intervals::CONTENTS_RETRY_AFTER;
use jaco_core::node::health::supervision::TASK_DEADLINE;

use super::resync::Resync;
use crate::services::blobs::{BlobError, BlobService};
use crate::services::uploads::Uploads;
use crate::supervisor::{LoopSpec, Reconciler};

pub(super) struct BlobLoop {
    pub(super) blobs: Arc<BlobService>,
    pub(super) uploads: Uploads,
    pub(super) resync: Resync,
    /// The current revision of each deployment as of the last successful pass.
    pub(super) synced: Option<BTreeMap<DeploymentName, u64>>,
}

#[async_trait]
impl Reconciler for BlobLoop {
    const SPEC: LoopSpec = LoopSpec {
        retry_after: CONTENTS_RETRY_AFTER,
        deadline: TASK_DEADLINE,
        waits_for_upgrade: true,
        ..LoopSpec::new("blobs", "cluster")
    };
    type Error = BlobError;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, BlobError> {
        let revisions = state
            .deployments
            .iter()
            .map(|(name, deployment)| (name.clone(), deployment.current))
            .collect();

        if self.resync.is_due() || self.synced.as_ref() != Some(&revisions) {
            self.synced = None;
            self.uploads.prune().await;
            self.blobs.sync(state).await?;
            self.synced = Some(revisions);
        }
        Ok(self.resync.left())
    }
}
