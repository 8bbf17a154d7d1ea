//! Measures the disks that are mounted at the directories of volumes. The daemon may not enter
//! those directories, so each measurement takes a worker.

use std::collections::BTreeMap;

use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::Disk;
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::presence::assigned;

use super::VolumePresence;
use crate::services::single_job;

impl VolumePresence {
    /// Returns the last measurements, by the volumes' Docker names.
    pub(crate) fn own_disks(&self) -> BTreeMap<String, Disk> {
        self.disks.lock().clone()
    }

    /// Measures each volume that has a disk of its own. One that is busy keeps its last result.
    pub(crate) async fn measure_disks(&self) {
        let state = self.member.state();
        let mut disks = BTreeMap::new();

        for id in assigned(&state, &self.member.name) {
            let is_busy = self.locks.is_locked(&self.member.state(), &id)
                || self.changes.lock().active.contains(&id.1);
            let measured = if is_busy {
                None
            } else {
                self.measure(&id).await.ok()
            };

            let disk = measured.unwrap_or_else(|| self.disks.lock().get(&id.1).copied());
            disks.extend(disk.map(|disk| (id.1, disk)));
        }
        *self.disks.lock() = disks;
    }

    async fn measure(&self, id: &OwnedVolume) -> Result<Option<Disk>, RuntimeError> {
        let Some(store) = &self.witnesses.store else {
            return Ok(None);
        };
        if self.store.own_disk(&id.1).await?.is_none() || !self.is_owned(id).await? {
            return Ok(None);
        }

        let mut worker = self.reader(store, id).await?;
        let outcome = single_job::on_mounted(&mut *worker, &id.1, WorkerJob::Measure).await;
        worker.close().await;
        Ok(Some(outcome?.disk))
    }
}
