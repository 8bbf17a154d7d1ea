//! Records what shows later that the data of a volume has vanished: its files, and its disk.

use jaco_core::cluster::volumes::VolumeId;
use jaco_core::id::ReplicaId;
use jaco_core::ports::RuntimeError;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::host_disks::HostDirectory;
use jaco_core::volumes::presence::is_last_user;

use super::VolumePresence;

impl VolumePresence {
    /// Records that a container is about to start on these volumes.
    pub(crate) fn record_start(&self, volumes: &[OwnedVolume]) {
        self.ledger.update_best_effort(|ledger| {
            volumes
                .iter()
                .for_each(|(_, name)| ledger.record_start(name));
        });
    }

    /// Looks into the volumes whose last container has just stopped.
    pub(crate) async fn record_stop(&self, replica: &ReplicaId, volumes: Vec<OwnedVolume>) {
        for id in volumes {
            if is_last_user(&self.member.state(), &self.here(&id), replica) {
                self.record_files(&id, Some(replica)).await;
            }
        }
    }

    /// Records that a volume has files, if it does.
    pub(super) async fn record_files(&self, id: &OwnedVolume, stopped: Option<&ReplicaId>) {
        let at = self.member.clock.now();
        let ended = self.changes.lock().ended;

        if let Ok(None) = self.store.empty_since(&id.1).await
            && self.changes.lock().ended == ended
        {
            let state = self.member.state();
            self.ledger.update_best_effort(|ledger| {
                ledger.record_files(&state, &self.here(id), at, stopped);
            });
        }
    }

    /// Fails if a directory of the host has lost its disk. `mount_point` is where it is now.
    pub(crate) fn check_disk(
        &self,
        directory: &HostDirectory,
        mount_point: &str,
    ) -> Result<(), RuntimeError> {
        let mut outcome = Ok(());

        self.ledger.update_best_effort(|ledger| {
            outcome = ledger.host_disks.check(directory, mount_point);
        });
        outcome
    }

    fn here(&self, (deployment, volume): &OwnedVolume) -> VolumeId {
        VolumeId::new(deployment, volume, &self.member.name)
    }
}
