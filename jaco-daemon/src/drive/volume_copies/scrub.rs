//! Removes private data from the volumes of a new preview, before any of its containers starts.
//!
//! Production's data is never in the preview's volume. The snapshot goes to a scratch volume, and
//! the command fills an empty volume from it.

use std::collections::BTreeMap;

use jaco_core::cluster::volume_copies::Transfer;
use jaco_core::deployments::previews;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::volumes::presence::mark_created;
use jaco_core::volumes::tasks::CopyTask;

use super::copier::Copier;
use super::work::CopyResult;
use crate::services::copy_error::CopyError;

/// The scratch volumes that scrubs read, by the Docker name of the volume that each fills.
pub(super) type ScrubInputs = BTreeMap<String, VolumeSpec>;

impl Copier {
    /// Names a scratch volume for each volume of a transfer that has `scrub_from`.
    pub(super) fn scrub_inputs(&self, task: &CopyTask, transfer: &Transfer) -> ScrubInputs {
        let paths = previews::scrub_sources(&self.member.state(), transfer);

        self.mounts(task, true)
            .volumes
            .into_iter()
            .filter(|(name, _)| paths.contains_key(name))
            .map(|(name, volume)| (name, self.helpers.scratch(&volume)))
            .collect()
    }

    pub(super) async fn scrub(
        &self,
        task: &CopyTask,
        id: u64,
        transfer: &Transfer,
        inputs: &ScrubInputs,
    ) -> CopyResult {
        let Some(parent) = transfer.deployment.parent() else {
            return Ok(());
        };

        let state = self.member.state();
        let scrubs = previews::scrubs(&state, transfer)?;
        let paths = previews::scrub_sources(&state, transfer);
        drop(state);

        let changed = || {
            let reason = "`scrub_from` changed during the restore; run `jaco preview up` again";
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
            self.create_empty(task, id, &volume).await?;
            let filled = self
                .helpers
                .derive_volume(&volume, &scrub, &input.engine_name, path);
            let (code, output) = self.redact_outcome(&parent, filled.await).await?;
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
