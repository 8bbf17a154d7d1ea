//! Log driver: archives the new lines of this node's containers, copies those of another node, and
//! keeps the archive within its limits.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::node::health::intervals::LOG_ARCHIVE_INTERVAL;
use jaco_core::node::health::supervision::TASK_DEADLINE;

use crate::services::log_archiver::LogArchiver;
use crate::supervisor::{LoopSpec, Reads, Reconciler, Wake};

pub(super) struct LogLoop {
    pub(super) archiver: Arc<LogArchiver>,
}

#[async_trait]
impl Reconciler for LogLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        reads: Reads::CurrentState,
        deadline: TASK_DEADLINE,
        retry_after: LOG_ARCHIVE_INTERVAL,
        ..LoopSpec::new("logs", "runtime")
    };
    type Error = io::Error;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> io::Result<Duration> {
        self.archiver.save_new_lines(state).await;

        // The other node may be restarting, or may run a version without an archive.
        if let Err(error) = self.archiver.copy(state).await {
            tracing::debug!(subsystem = "runtime", %error, "failed to copy archived logs");
        }

        self.archiver.remove_expired().await?;
        Ok(LOG_ARCHIVE_INTERVAL)
    }
}
