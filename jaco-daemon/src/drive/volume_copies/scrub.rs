//! Removes private data from the volumes of a new preview, before any of its containers starts.

use jaco_core::cluster::volume_copies::Transfer;
use jaco_core::previews;

use super::copier::Copier;
use super::work::CopyResult;
use crate::services::copy_error::CopyError;

impl Copier {
    pub(super) async fn scrub(&self, transfer: &Transfer) -> CopyResult {
        let Some(parent) = transfer.deployment.parent() else {
            return Ok(());
        };

        for (volume, scrub) in previews::scrubs(&self.member.state(), transfer)? {
            if !self.runtime.has_image(&scrub.image).await? {
                self.images.pull(&scrub.image, None, &|_| {}).await?;
            }

            let (code, output) = self.run_check(&parent, &volume, &scrub).await?;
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
}
