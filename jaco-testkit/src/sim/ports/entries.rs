//! The files of a simulated volume. Its data is the only file in its root.

use async_trait::async_trait;
use jaco_core::manifest::bind_facts::FileAccess;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ContainerRequest;
use jaco_core::ports::volume_store::{EntryBody, VolumeEntries, VolumeEntry, VolumeStore};

use super::access::HostAccess;
use crate::sim::manifests::VOLUME_FILE;

#[async_trait]
impl VolumeEntries for HostAccess {
    async fn read_entries(
        &self,
        volume: &str,
        paths: &[String],
        _: usize,
    ) -> Result<Vec<VolumeEntry>, RuntimeError> {
        let read = async {
            let missing = || RuntimeError::Refused(format!("no such volume: {volume}"));
            self.runtime().volumes.data(volume).ok_or_else(missing)
        };
        let data = self.query(read).await?;

        let mut entries = vec![VolumeEntry::new(
            "",
            FileAccess::default(),
            EntryBody::Folder,
        )];
        if !data.is_empty() {
            let access = FileAccess::new((0, 0), 0o644);
            entries.push(VolumeEntry::new(VOLUME_FILE, access, EntryBody::File(data)));
        }

        entries.retain(|entry| paths.iter().any(|path| entry.path.starts_with(path)));
        Ok(entries)
    }

    async fn write_entries(
        &self,
        volume: &VolumeSpec,
        entries: &[VolumeEntry],
    ) -> Result<(), RuntimeError> {
        let volume = volume.clone();
        let entries = entries.to_vec();

        self.change(|this| async move {
            // This call creates the volume.
            this.runtime().is_empty(&volume).await?;

            for entry in entries {
                if let EntryBody::File(data) = entry.body {
                    this.runtime().volumes.set_data(&volume.engine_name, data);
                }
            }
            Ok(())
        })
        .await
    }

    async fn container_user(
        &self,
        _: &ContainerRequest,
    ) -> Result<Option<(u32, u32)>, RuntimeError> {
        Ok(None)
    }
}
