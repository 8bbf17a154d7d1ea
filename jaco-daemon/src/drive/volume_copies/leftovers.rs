//! Releases or removes what transfers have created on this node, once they have ended.

use std::collections::BTreeMap;

use jaco_core::cluster::ClusterState;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::volume_copies::WorkerMounts;
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::ownership::granted;
use jaco_core::volumes::tasks::{IncomingVolume, incoming};

use super::copier::Copier;
use super::work::CopyResult;
use crate::services::snapshot_store::DeploymentRepositories;

impl Copier {
    /// Settles the volumes of transfers that have ended. `busy` names those that a task still uses.
    pub(super) async fn settle_transfers(&self, state: &ClusterState, busy: &[&str]) -> CopyResult {
        self.idle_workers.prune(state);

        for (volume, (deployment, transfer)) in self.locks.incoming.read(Clone::clone) {
            let is_idle = !busy.contains(&volume.as_str()) && !self.is_creating(&volume);
            let id = (deployment, volume);
            match incoming(state, &self.member.name, (&id.0, &id.1), transfer) {
                IncomingVolume::Arrived => {}
                IncomingVolume::Abandoned if is_idle => {
                    if self.volumes.presence.was_created(&id.1, transfer).await? {
                        self.discard(&id).await?;
                    }
                }
                IncomingVolume::Abandoned | IncomingVolume::Loading => continue,
            }

            self.locks
                .incoming
                .update(|incoming| incoming.remove(&id.1))?;
        }

        for (name, (deployment, volume)) in self.locks.prepared.read(Clone::clone) {
            let is_needed = state.volume_copies.transfer(&deployment, &name).is_some();
            if !is_needed && !busy.contains(&name.as_str()) {
                self.drop_prepared(&(deployment, name.clone()), volume)
                    .await?;
                self.locks
                    .prepared
                    .update(|prepared| prepared.remove(&name))?;
            }
        }
        Ok(())
    }

    async fn drop_prepared(&self, id: &OwnedVolume, volume: VolumeSpec) -> CopyResult {
        // The tree has gone with its volume, which the worker would create again.
        if !self.volumes.presence.is_owned(id).await? {
            return Ok(());
        }

        let (deployment, name) = id;
        let mounts = WorkerMounts {
            volumes: BTreeMap::from([(name.clone(), volume)]),
            granted: granted(&self.member.state(), deployment),
            is_writable: true,
        };
        self.volumes.cleaned_up().await;
        let mut worker = self.helpers.worker(&mounts).await?;

        let local =
            DeploymentRepositories::on_node(&self.member, self.node.repositories(), deployment);
        local
            .perform(&mut *worker, name, WorkerJob::DropPrepared)
            .await?;
        worker.close().await;
        Ok(())
    }
}
