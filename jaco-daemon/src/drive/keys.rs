//! Key driver: renews this node's certificate and takes part in key rotations.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::node::health::intervals::{KEYS_RETRY_AFTER, RESYNC_INTERVAL};
use jaco_core::node::health::supervision::TASK_DEADLINE;

use crate::services::keys::{KeyError, KeyService};
use crate::supervisor::{LoopSpec, Reconciler};

pub(super) struct KeyLoop {
    pub(super) keys: Arc<KeyService>,
}

#[async_trait]
impl Reconciler for KeyLoop {
    const SPEC: LoopSpec = LoopSpec {
        retry_after: KEYS_RETRY_AFTER,
        // A rotation re-encrypts everything on disk.
        deadline: TASK_DEADLINE,
        waits_for_upgrade: true,
        ..LoopSpec::new("keys", "cluster")
    };
    type Error = KeyError;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, KeyError> {
        self.keys.reconcile(state).await?;
        Ok(RESYNC_INTERVAL)
    }
}
