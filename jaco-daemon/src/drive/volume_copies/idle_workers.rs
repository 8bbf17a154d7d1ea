//! Keeps the worker of a restore between its stages, so that no start of a container prolongs the
//! time for which the service is stopped.

use std::collections::BTreeMap;

use jaco_core::cluster::ClusterState;
use jaco_core::ports::volume_copies::{VolumeWorker, WorkerMounts};
use jaco_core::ports::volume_worker::WorkerJob;
use parking_lot::Mutex;

use crate::services::single_job;

/// The workers by the IDs of their transfers.
#[derive(Default)]
pub(crate) struct IdleWorkers(Mutex<BTreeMap<u64, IdleWorker>>);

struct IdleWorker {
    worker: Box<dyn VolumeWorker>,
    mounts: WorkerMounts,
}

impl IdleWorkers {
    pub(super) fn keep(&self, transfer: u64, worker: Box<dyn VolumeWorker>, mounts: WorkerMounts) {
        self.0
            .lock()
            .insert(transfer, IdleWorker { worker, mounts });
    }

    /// Returns the worker of a transfer, if it has these volumes and still responds.
    pub(super) async fn take(
        &self,
        transfer: u64,
        wanted: &WorkerMounts,
    ) -> Option<Box<dyn VolumeWorker>> {
        let IdleWorker { mut worker, mounts } = self.0.lock().remove(&transfer)?;

        for (name, volume) in &wanted.volumes {
            if mounts.volumes.get(name)?.engine_name != volume.engine_name {
                return None;
            }
            single_job::on_mounted(&mut *worker, name, WorkerJob::Mark(None))
                .await
                .ok()?;
        }
        Some(worker)
    }

    /// Ends the workers of the transfers that are over.
    pub(super) fn prune(&self, state: &ClusterState) {
        self.0
            .lock()
            .retain(|id, _| state.volume_copies.transfers.contains_key(id));
    }
}
