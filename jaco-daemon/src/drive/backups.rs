//! Backup driver: takes the scheduled backups that are due on this node.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::job::due;
use jaco_core::node::health::intervals::{BACKUP_INTERVAL, BACKUP_TIMEOUT};

use crate::member::LocalMember;
use crate::ports::BackupError;
use crate::services::backups::BackupService;
use crate::supervisor::{LoopSpec, Reconciler, Wake, without_deadline};

pub(super) struct BackupLoop {
    pub(super) member: LocalMember,
    pub(super) backups: Arc<BackupService>,
}

#[async_trait]
impl Reconciler for BackupLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        waits_for_upgrade: true,
        ..LoopSpec::new("backups", "cluster")
    };
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.member;
        let due =
            |state: &ClusterState| due(state, &member.name, member.consensus.status().is_leader());
        if due(state).is_none() {
            return Ok(BACKUP_INTERVAL);
        }

        // After a restart, the local state may not yet show that the backup was already taken.
        member.caught_up().await;
        let state = member.state();
        let Some(mut job) = due(&state) else {
            return Ok(BACKUP_INTERVAL);
        };

        let backup = tokio::time::timeout(BACKUP_TIMEOUT, self.backups.take(&mut job, state));
        // Commit failures instead of returning them: the schedule has its own back-off and finding.
        let outcome = match without_deadline(backup)
            .await
            .unwrap_or(Err(BackupError::Timeout))
        {
            Ok(taken) => {
                let file = &job.name;
                let bytes = taken.bytes;
                tracing::info!(subsystem = "cluster", file, bytes, "backup taken");
                Ok((bytes, taken.prune_error.map(|error| error.to_string())))
            }
            Err(reason) => {
                tracing::warn!(subsystem = "cluster", %reason, "scheduled backup failed");
                Err(reason.to_string())
            }
        };

        member.write_with_retry(job.outcome(outcome)).await;
        Ok(BACKUP_INTERVAL)
    }
}
