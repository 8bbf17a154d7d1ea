//! Updates the standby copies of volumes.

use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::volume_copies::{CopyEvent, StandbyCopy};
use jaco_core::id::NodeName;
use jaco_core::node::health::intervals::standby_rest;
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles, WorkerMounts};
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_core::volumes::snapshots::Retention;
use jaco_core::volumes::tasks::CopyTask;
use tokio::time::Instant;

use super::capture::CopySession;
use super::copier::Copier;
use super::work::{CopyResult, check_exact, volume_ids};
use crate::services::copy_error::CopyError;

impl Copier {
    pub(super) async fn replicate(
        &self,
        task: &CopyTask,
        to: &NodeName,
        pause: Option<Duration>,
        promote_after: Option<Duration>,
    ) -> CopyResult {
        let slot = self.slots.standby.acquire(&task.deployment).await;
        self.require_present(task).await?;

        let repositories = self.on_node(task, to)?;
        let mut session = self
            .session(task, &self.mounts(task, false), repositories)
            .await?;
        let began_at = Instant::now();
        let captured = session.capture_generation(pause).await;

        if let Err(error @ (CopyError::NoRoom(_) | CopyError::LongPause(_))) = captured {
            let rest = standby_rest(began_at.elapsed());
            self.free_partial_copy(session).await;
            drop(slot);
            return self.rest_after(task, &error, rest).await;
        }

        // The password of a standby copy never changes, so its `config` is damaged. The next
        // attempt writes a new one with the same key.
        if let Err(CopyError::WrongPassword(_)) = captured {
            for (deployment, volume) in volume_ids(task) {
                let config = FileCall::Remove(format!("{deployment}/{volume}/config"));
                session.repositories.call(&config, Vec::new()).await?;
            }
            return Err(CopyError::Failed(format!("the copy on {to} was damaged")));
        }
        let snapshots = captured?;

        let is_fenced = volume_ids(task).iter().all(|id| self.locks.has_lease(id));
        let copies = snapshots.iter().map(|(volume, snapshot)| {
            let copy = StandbyCopy {
                node: to.clone(),
                from: self.member.name.clone(),
                snapshot: snapshot.clone(),
                fenced_after: promote_after.filter(|_| is_fenced),
            };
            (volume.clone(), copy)
        });

        // Until the new snapshots are recorded, a promotion would use the old ones.
        if self
            .commit(task, CopyEvent::Replicated(copies.collect()))
            .await
        {
            for (volume, snapshot) in &snapshots {
                session.expire(volume, snapshot, &Retention::Newest).await?;
            }
        }
        check_exact(&session)
    }

    /// Removes the data that no snapshot uses. The session's worker may still be in a job.
    async fn free_partial_copy(&self, session: CopySession<'_>) {
        session.worker.close().await;

        let pruned = async {
            let mut worker = self.helpers.worker(&WorkerMounts::default()).await?;
            for volume in session.task.names() {
                // Repacking fails on a full disk, but the unused packs are gone by then.
                let prune = WorkerJob::Forget(Vec::new());
                drop(
                    session
                        .repositories
                        .perform(&mut *worker, volume, prune)
                        .await,
                );
            }
            CopyResult::Ok(())
        };
        if let Err(error) = pruned.await {
            tracing::warn!(subsystem = "runtime", %error, "failed to free partial standby copy");
        }
    }

    /// Reports a failure that a retry is unlikely to cure. Keeps the task running, and thereby
    /// defers the next attempt, until `rest` has passed or the deployment has changed.
    async fn rest_after(&self, task: &CopyTask, error: &CopyError, rest: Duration) -> CopyResult {
        let revision =
            |state: &ClusterState| Some(state.deployments.get(&task.deployment)?.current);
        let before = revision(&self.member.state());

        if let Some(event) = task.failure(error.to_string()) {
            self.commit(task, event).await;
        }
        let changed = self.member.until(|state| revision(state) != before);
        let _ = tokio::time::timeout(rest, changed).await;
        Ok(())
    }
}
