//! Tracks the unnamed volumes of this node in a file on its disk.

use std::collections::BTreeSet;
use std::sync::Arc;

use jaco_core::cluster::ClusterState;
use jaco_core::id::{ClusterId, ReplicaId};
use jaco_core::node::containers::DesiredReplica;
use jaco_core::node::containers::unnamed_volumes::{UnnamedVolume, UnnamedVolumes, paths};
use jaco_core::ports::container_runtime::ContainerRequest;
use jaco_core::ports::volume_store::{LocalVolume, VolumeStore};
use jaco_core::ports::{ContainerRuntime, RuntimeError};

use super::durable_file::DurableFile;
use crate::config::Config;
use crate::member::LocalMember;
use crate::ports::FileSystem;
use crate::supervisor::{report_progress, without_deadline};

/// Name of the record file in the data directory.
const FILE: &str = "unnamed-volumes.json";

/// Assigns, mounts and removes the unnamed volumes of this node.
pub(crate) struct NodeUnnamedVolumes {
    runtime: Arc<dyn ContainerRuntime>,
    store: Arc<dyn VolumeStore>,
    record: DurableFile<UnnamedVolumes>,
    /// The cluster whose volumes have been recovered.
    recovered: tokio::sync::Mutex<Option<ClusterId>>,
}

impl NodeUnnamedVolumes {
    pub(crate) fn new(
        config: &Config,
        files: Arc<dyn FileSystem>,
        runtime: Arc<dyn ContainerRuntime>,
        store: Arc<dyn VolumeStore>,
    ) -> Self {
        Self {
            runtime,
            store,
            record: DurableFile::open_or_default(files, config.data_dir.join(FILE)),
            recovered: Default::default(),
        }
    }

    /// Adds volumes that are missing from the record: those of containers created by an earlier
    /// version, or all volumes if the record was lost. Must run before any container is removed.
    /// Does that once for each ID of the cluster, and returns the ID.
    pub(crate) async fn recover(&self, member: &LocalMember) -> Result<ClusterId, RuntimeError> {
        // No deadline: the scan makes one call per container, and each call has its own timeout.
        let mut recovered = without_deadline(self.recovered.lock()).await;
        let cluster = member.cluster();
        if recovered.as_ref() != Some(&cluster) {
            without_deadline(self.scan_engine(member)).await?;
        }

        Ok(recovered.insert(cluster).clone())
    }

    async fn scan_engine(&self, member: &LocalMember) -> Result<(), RuntimeError> {
        let mounted = self.runtime.engine_volumes(&member.cluster()).await?;
        let labelled = self.store.list(&member.cluster()).await?;

        let state = member.state();
        let recorded = self.record.update(|record| {
            for volume in &mounted {
                record.adopt(&state, volume);
            }
            for volume in &labelled {
                record.recover(&state, volume);
            }
        });
        if let Err(error) = recorded {
            tracing::warn!(subsystem = "runtime", %error, "failed to record volumes");
        }
        Ok(())
    }

    /// Adds a replica's volumes to its container request. Fails if one is missing, or if the record
    /// cannot be written, because the data could not be found again.
    pub(crate) async fn mount(
        &self,
        cluster: &ClusterId,
        state: &ClusterState,
        wanted: &DesiredReplica,
        request: &mut ContainerRequest,
    ) -> Result<(), RuntimeError> {
        let Some(service) = wanted.service() else {
            return Ok(());
        };

        let mut kept = BTreeSet::new();
        if !wanted.replica.service.is_one_off() {
            let of_image = self.runtime.image_defaults(&request.spec.image).await?;
            kept = paths(service, &of_image.volumes);
            self.record
                .read(|record| record.require_nothing_hidden(wanted, &kept))?;
        }

        let recorded = self
            .record
            .update(|record| record.assign(state, &wanted.replica, &kept));
        recorded.map_err(|error| {
            RuntimeError::Refused(format!("cannot record volumes in {FILE}: {error}"))
        })?;

        for (volume, refusal) in self
            .record
            .read(|record| record.required(state, &wanted.replica))
        {
            if self.is_gone(&volume).await? {
                return Err(refusal);
            }
        }

        self.record.read(|record| record.mount(cluster, request));
        Ok(())
    }

    /// Keeps an imported volume for the first replica of its service.
    pub(crate) fn add(
        &self,
        state: &ClusterState,
        found: &LocalVolume,
    ) -> Result<(), RuntimeError> {
        self.record
            .update(|record| {
                record.forget(&found.name);
                record.recover(state, found);
            })
            .map_err(|error| RuntimeError::Refused(format!("cannot write {FILE}: {error}")))
    }

    /// Returns the volumes that `listed`, the engine's list for the cluster, lacks: the adopted
    /// ones, which have no labels, and the lost ones, which an operator must be able to remove.
    pub(crate) async fn unlisted(
        &self,
        state: &ClusterState,
        listed: &[LocalVolume],
    ) -> Result<Vec<LocalVolume>, RuntimeError> {
        let record = self.record();
        let mut unlisted = Vec::new();

        for volume in record.all() {
            let name = &volume.engine_name;
            let may_be_lost = record.was_created(name)
                && listed.iter().all(|other| other.name != *name)
                && state.volume(&volume.deployment, name).is_none();

            if volume.is_adopted || may_be_lost && self.is_gone(volume).await? {
                unlisted.push(LocalVolume {
                    name: name.clone(),
                    deployment: volume.deployment.clone(),
                    key: volume.key(),
                });
            }
        }
        Ok(unlisted)
    }

    /// Returns true for the Docker name of a recorded volume whose data is gone.
    pub(crate) async fn is_lost(&self, engine_name: &str) -> Result<bool, RuntimeError> {
        let record = self.record();
        let mut volumes = record.all().iter();

        match volumes.find(|volume| volume.engine_name == engine_name) {
            Some(volume) => self.is_gone(volume).await,
            None => Ok(false),
        }
    }

    async fn is_gone(&self, volume: &UnnamedVolume) -> Result<bool, RuntimeError> {
        let labels = self.store.labels(&volume.engine_name).await?;

        Ok(volume.is_gone(labels.as_ref()))
    }

    /// Records that the container of a replica has started with its volumes.
    pub(crate) fn note_created(&self, replica: &ReplicaId) {
        self.record
            .update_best_effort(|record| record.note_created(replica));
    }

    /// Drops a removed volume from the record.
    pub(crate) fn forget(&self, engine_name: &str) {
        // If this fails, the volume is removed again later, which is harmless.
        let _ = self.record.update(|record| record.forget(engine_name));
    }

    /// Returns a copy of the record.
    pub(crate) fn record(&self) -> UnnamedVolumes {
        self.record.read(Clone::clone)
    }

    /// Removes the volumes of previews that have ended.
    pub(crate) async fn remove_obsolete(&self, state: &ClusterState) {
        let mut obsolete = Vec::new();
        let recorded = self
            .record
            .update(|record| obsolete = record.obsolete(state));
        if recorded.is_err() {
            return;
        }

        for volume in obsolete {
            report_progress();
            let name = &volume.engine_name;
            match self.store.remove_volume(name).await {
                Ok(()) => {
                    tracing::info!(subsystem = "runtime", volume = name, "removed volume");
                    self.forget(name);
                }
                // Its container may still be stopping.
                Err(error) => {
                    tracing::debug!(subsystem = "runtime", volume = name, %error, "failed to \
                        remove volume");
                }
            }
        }
    }
}
