//! Reads and advances the generations of this node's volumes (ADR 0052).
//!
//! A container starts even if its volume's mark or receipt cannot be read, so that no service
//! depends on the store. No copy is taken without them.

use std::time::Duration;

use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_copies::{VolumeWorker, WorkerMounts};
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_core::time::Timestamp;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::presence::is_comparable;
use tokio::time::timeout;

use super::VolumePresence;
use super::witnesses::last_receipt;
use crate::services::copy_error::CopyError;
use crate::services::single_job;
use crate::services::snapshot_store::StoreService;

/// Maximum time for which the store delays the start of a container.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of workers that are tried for reading a mark.
const MARK_ATTEMPTS: usize = 3;

impl VolumePresence {
    /// Returns true if the mark or the receipt of a volume is still to be read.
    pub(super) fn awaits_witnesses(&self, id: &OwnedVolume) -> bool {
        !self.witnesses.know(&id.1) && is_comparable(&self.member.state(), &self.member.name, id)
    }

    /// Enters a volume's mark into the ledger, and its receipt into the state. Returns true if the
    /// volume is outdated, and the report of that failed.
    pub(super) async fn ask_witnesses(&self, id: &OwnedVolume) -> Result<bool, RuntimeError> {
        let witnesses = &self.witnesses;
        let Some(store) = witnesses
            .store
            .as_ref()
            .filter(|_| self.awaits_witnesses(id))
        else {
            return Ok(false);
        };
        let volume = &id.1;

        for _ in 0..MARK_ATTEMPTS {
            if !witnesses.read_marks.lock().contains(volume)
                && let Err(error) = self.read_mark_alone(store, id).await
            {
                tracing::warn!(subsystem = "runtime", volume, %error, "failed to read generation");
            }
        }

        if !witnesses.read_receipts.lock().contains(volume)
            && let Ok(Ok(receipt)) = timeout(STORE_TIMEOUT, last_receipt(store, id)).await
        {
            return self.record_receipt(id, receipt).await;
        }
        Ok(false)
    }

    /// Fails if a volume lacks the last backup in the store, or if that is unknown.
    pub(crate) async fn compare_with_store(
        &self,
        store: &StoreService,
        id: &OwnedVolume,
    ) -> Result<(), CopyError> {
        if self
            .record_receipt(id, last_receipt(store, id).await?)
            .await?
        {
            return Err(outdated(id).into());
        }

        Ok(self.require_current(id).await?)
    }

    /// Fails if the mark of a volume that `worker` has mounted is older than its last copy.
    pub(crate) async fn compare_mark(
        &self,
        worker: &mut dyn VolumeWorker,
        id: &OwnedVolume,
    ) -> Result<(), RuntimeError> {
        self.read_mark(worker, id).await?;
        self.require_current(id).await
    }

    /// Advances the generation of a volume to that of its new copy.
    pub(crate) async fn record_copy(
        &self,
        worker: &mut dyn VolumeWorker,
        id: &OwnedVolume,
        at: Timestamp,
    ) -> Result<(), RuntimeError> {
        // A VM that resumes from a snapshot of its memory can be in the middle of a copy.
        self.require_current(id).await?;
        single_job::on_mounted(worker, &id.1, WorkerJob::Mark(Some(at))).await?;
        let member = &self.member;
        if let Some(finding) =
            self.update(|ledger| ledger.record_copy(&member.state(), &member.name, id, at))?
        {
            member.report_finding(id, &finding).await;
        }

        self.witnesses.read_marks.lock().insert(id.1.clone());
        self.record_files(id, None).await;
        Ok(())
    }

    /// Fails if the ledger shows that a volume is outdated, and reports that.
    async fn require_current(&self, id: &OwnedVolume) -> Result<(), RuntimeError> {
        if self
            .ledger
            .read(|ledger| ledger.is_behind(&self.member.state(), id))
        {
            self.is_lost(id).await?;
            return Err(outdated(id));
        }
        Ok(())
    }

    async fn read_mark_alone(
        &self,
        store: &StoreService,
        id: &OwnedVolume,
    ) -> Result<(), RuntimeError> {
        if !self.is_owned(id).await? {
            return Ok(());
        }

        let mut worker = self.reader(store, id).await?;
        let read = self.read_mark(&mut *worker, id).await;
        worker.close().await;
        read
    }

    /// Starts a worker that has the volume mounted read-only.
    pub(super) async fn reader(
        &self,
        store: &StoreService,
        id: &OwnedVolume,
    ) -> Result<Box<dyn VolumeWorker>, RuntimeError> {
        let volume = VolumeSpec {
            engine_name: id.1.clone(),
            labels: self.store.labels(&id.1).await?.unwrap_or_default(),
            ..VolumeSpec::default()
        };
        let mounts = WorkerMounts {
            volumes: [(id.1.clone(), volume)].into(),
            // The volume may have been adopted, and has no labels then.
            granted: Granted {
                host: true,
                ..Granted::NONE
            },
            is_writable: false,
        };

        store.helpers.worker(&mounts).await
    }

    async fn read_mark(
        &self,
        worker: &mut dyn VolumeWorker,
        id: &OwnedVolume,
    ) -> Result<(), RuntimeError> {
        loop {
            let ended = self.changes.lock().ended;
            let before = self.member.state();
            if !is_comparable(&before, &self.member.name, id) {
                return Ok(());
            }

            let unmarked = self
                .ledger
                .read(|ledger| ledger.unmarked_generation(&before, &self.member.name, id));
            let outcome = single_job::on_mounted(worker, &id.1, WorkerJob::Mark(None)).await?;

            // Otherwise the mark may be that of data which has been replaced since.
            let changes = self.changes.lock();
            if changes.ended == ended {
                if let Some(mark) = outcome.generation.or(unmarked) {
                    self.update(|ledger| ledger.record_mark(&before, id, mark))?;
                }
                self.witnesses.read_marks.lock().insert(id.1.clone());
                return Ok(());
            }
        }
    }

    /// Returns true if the volume lacks the backup in a receipt, and the report of that failed.
    async fn record_receipt(
        &self,
        id: &OwnedVolume,
        receipt: Option<VolumeSnapshot>,
    ) -> Result<bool, RuntimeError> {
        let member = &self.member;

        if let Some(receipt) = receipt
            && let Some(finding) =
                self.update(|ledger| ledger.record_receipt(&member.state(), id, &receipt))?
        {
            member.report_finding(id, &finding).await;
            return Ok(self
                .ledger
                .read(|ledger| ledger.lacks_backup(&member.state(), id, &receipt)));
        }

        self.witnesses.read_receipts.lock().insert(id.1.clone());
        Ok(false)
    }
}

fn outdated((_, volume): &OwnedVolume) -> RuntimeError {
    RuntimeError::Refused(format!("volume {volume} is outdated"))
}
