//! Removes private data from a backup, before a preview or another deployment gets it.
//!
//! Production's data is never in their volumes. The snapshot goes to a scratch volume, and
//! the command fills an empty volume from it.

use std::collections::BTreeMap;

use jaco_core::cluster::volume_copies::{SnapshotIds, Transfer, TransferStage};
use jaco_core::deployments::previews;
use jaco_core::id::DeploymentName;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_core::volumes::presence::mark_created;
use jaco_core::volumes::tasks::CopyTask;

use super::copier::Copier;
use super::wal_replay::ReplayPlace;
use super::work::CopyResult;
use crate::services::copy_error::CopyError;

/// Scratch volumes, by the Docker name of the volume that each is a copy of.
pub(super) type ScratchVolumes = BTreeMap<String, VolumeSpec>;

impl Copier {
    /// Names a scratch volume for each volume of a transfer that has `scrub_from`.
    pub(super) fn scrub_inputs(&self, task: &CopyTask, transfer: &Transfer) -> ScratchVolumes {
        let paths = previews::scrub_sources(&self.member.state(), transfer);

        self.mounts(task, true)
            .volumes
            .into_iter()
            .filter(|(name, _)| paths.contains_key(name))
            .map(|(name, volume)| (name, self.helpers.scratch(&volume)))
            .collect()
    }

    /// Names a scratch volume for each volume that is about to get another deployment's backup.
    pub(super) fn scrub_outputs(&self, task: &CopyTask, transfer: &Transfer) -> ScratchVolumes {
        let is_due = transfer.origin.is_some() && transfer.stage == TransferStage::Sending;
        let volumes = self.mounts(task, true).volumes.into_iter();

        volumes
            .filter(|_| is_due)
            .map(|(name, volume)| (name, self.helpers.scratch(&volume)))
            .collect()
    }

    /// Fills the volumes of a new preview from `inputs`.
    pub(super) async fn scrub_preview(
        &self,
        task: &CopyTask,
        id: u64,
        transfer: &Transfer,
        inputs: &ScratchVolumes,
    ) -> CopyResult {
        let Some(parent) = transfer.deployment.parent() else {
            return Ok(());
        };

        for volume in inputs.keys() {
            self.create_empty(task, id, volume).await?;
        }
        self.scrub(&parent, transfer, inputs, &ScratchVolumes::new())
            .await
    }

    /// Scrubs the backups of a transfer's origin, and stores the results as snapshots of its own
    /// volumes.
    pub(super) async fn store_scrubbed(
        &self,
        task: &CopyTask,
        transfer: &Transfer,
        inputs: &ScratchVolumes,
        outputs: &ScratchVolumes,
    ) -> Result<SnapshotIds, CopyError> {
        let origin = transfer.origin.as_ref().unwrap_or(&task.deployment);
        let mut mounts = self.mounts(task, true);

        // The worker finds a volume under the name of the repository that it reads.
        mounts.volumes = outputs
            .iter()
            .map(|(name, output)| {
                (
                    transfer.sources[name].clone(),
                    inputs.get(name).unwrap_or(output).clone(),
                )
            })
            .collect();
        let mut session = self
            .session(task, &mounts, self.store.open(origin)?)
            .await?;
        for (name, snapshot) in &transfer.snapshots {
            let restore = WorkerJob::Restore(snapshot.clone());
            let source = &transfer.sources[name];
            session.perform(source, restore).await?;

            if let Some(replay) = transfer.replays.get(name) {
                let place = ReplayPlace::Volume(&mounts.volumes[source]);
                self.replay_wal(&(origin.clone(), source.clone()), replay, place)
                    .await?;
            }
        }
        session.worker.close().await;

        // A writable worker creates its volumes, with their labels.
        mounts.volumes.clone_from(outputs);
        self.start_worker(&mounts).await?.close().await;
        self.scrub(origin, transfer, inputs, outputs).await?;

        let mut session = self.session(task, &mounts, self.in_store(task)?).await?;
        self.pin_repositories(&mut session).await?;
        // The result is not a backup of the target, so only its ID may select it.
        session.is_replaced = true;
        let stored = session.capture_verified().await?;

        session.worker.close().await;
        Ok(stored)
    }

    /// Runs the commands of `source`. Each fills its volume, or the one in `outputs` instead.
    async fn scrub(
        &self,
        source: &DeploymentName,
        transfer: &Transfer,
        inputs: &ScratchVolumes,
        outputs: &ScratchVolumes,
    ) -> CopyResult {
        let state = self.member.state();
        let scrubs = previews::scrubs(&state, transfer)?;
        let paths = previews::scrub_sources(&state, transfer);
        drop(state);

        let changed = || {
            let reason = "`scrub_from` changed during the restore; repeat the command";
            CopyError::Failed(reason.to_owned())
        };
        if paths.keys().ne(inputs.keys()) {
            return Err(changed());
        }

        for (volume, mut scrub) in scrubs {
            match self.images.find(&scrub.image).await? {
                Some(name) => scrub.image = name,
                None => self.images.pull(&scrub.image, None, &|_| {}).await?,
            }

            let (input, path) = inputs
                .get(&volume)
                .zip(paths.get(&volume))
                .ok_or_else(changed)?;
            let output = outputs
                .get(&volume)
                .map_or(&volume, |output| &output.engine_name);
            let filled = self
                .helpers
                .derive_volume(output, &scrub, &input.engine_name, path);
            let (code, output) = self.redact_outcome(source, filled.await).await?;
            if code != 0 {
                // The output may quote production's data, and the preview's token reads the error.
                tracing::warn!(
                    subsystem = "runtime",
                    volume,
                    output,
                    "failed to scrub volume"
                );
                return Err(CopyError::Failed(format!(
                    "the `scrub` command exited with code {code}; its output is in `journalctl \
                     --unit jaco` on that node"
                )));
            }
        }

        Ok(())
    }

    /// Creates a volume of the transfer `id`, without the files of an interrupted attempt.
    async fn create_empty(&self, task: &CopyTask, id: u64, name: &str) -> CopyResult {
        let owned = (task.deployment.clone(), name.to_owned());
        self.discard(&owned).await?;

        let mut mounts = self.mounts(task, true);
        mounts.volumes.retain(|other, _| other == name);
        for volume in mounts.volumes.values_mut() {
            mark_created(volume, id);
        }

        // A writable worker creates its volumes, with their labels.
        let worker = self.start_worker(&mounts).await?;
        worker.close().await;
        Ok(())
    }
}
