//! Updates the standby copies of volumes.

use std::time::Duration;

use jaco_core::cluster::volume_copies::{CopyEvent, StandbyCopy};
use jaco_core::id::NodeName;
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles};
use jaco_core::volumes::snapshots::Retention;
use jaco_core::volumes::tasks::CopyTask;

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
        let _slot = self.slots.standby.acquire(&task.deployment).await;
        self.require_present(task).await?;

        let repositories = self.on_node(task, to)?;
        let mut session = self
            .session(task, &self.mounts(task, false), repositories)
            .await?;
        let captured = session.capture_generation(pause).await;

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
}
