//! Saved state driver: on the leader, saves the state to the store after each change of note.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::catalog::{self, REFRESH_INTERVAL};
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::node::health::attempts::RecurringWork;
use jaco_core::node::health::intervals::{BACKUP_TIMEOUT, SAVED_STATE_INTERVAL};
use tokio::time::{Instant, timeout};

use crate::ports::BackupError;
use crate::services::state_saver::StateSaver;
use crate::supervisor::{LoopSpec, Reads, Reconciler, Wake, without_deadline};

pub(super) struct SavedStateLoop {
    pub(super) saver: StateSaver,
    /// The fingerprint of the state of the last attempt.
    pub(super) attempted: Option<String>,
    pub(super) work: RecurringWork,
    pub(super) refreshed_at: Instant,
    pub(super) started_at: Instant,
}

#[async_trait]
impl Reconciler for SavedStateLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        reads: Reads::CurrentState,
        waits_for_upgrade: true,
        ..LoopSpec::new("saved_states", "cluster")
    };
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = self.saver.copies.member.clone();
        let status = member.consensus.status();
        let is_leading = status.is_leader() && !status.is_cut_off();
        let fingerprint = is_leading.then(|| catalog::fingerprint(state)).flatten();
        let has_changed = std::mem::replace(&mut self.attempted, fingerprint) != self.attempted;
        if self.attempted.is_none() {
            return Ok(SAVED_STATE_INTERVAL);
        }

        let is_due = has_changed || self.work.is_due(self.started_at.elapsed());
        if is_due {
            let is_refresh = self.refreshed_at.elapsed() >= REFRESH_INTERVAL;
            if is_refresh {
                self.refreshed_at = Instant::now();
            }

            let saved =
                without_deadline(timeout(BACKUP_TIMEOUT, self.saver.save(is_refresh))).await;
            let outcome = saved.unwrap_or(Err(BackupError::Timeout.into()));
            if let Err(error) = &outcome {
                tracing::warn!(subsystem = "cluster", %error, "failed to save the state");
            }
            self.work
                .record(outcome, REFRESH_INTERVAL, self.started_at.elapsed());
        }

        let recorded = catalog::failure(&member.state());
        let outcome = match self.work.lasting_failure() {
            Some(reason) if recorded.as_deref() != Some(reason) => Err(reason.to_owned()),
            None if self.work.has_succeeded() && (is_due || recorded.is_some()) => Ok(()),
            _ => return Ok(SAVED_STATE_INTERVAL),
        };
        member.report(NodeFinding::SavedState(outcome)).await;
        Ok(SAVED_STATE_INTERVAL)
    }
}
