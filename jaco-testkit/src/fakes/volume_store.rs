//! The volume ports of the fake engine. The archive of a volume is its data.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::id::{ClusterId, DeploymentName, ReplicaId};
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::labels::CLUSTER_LABEL;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::labels::{DEPLOYMENT_LABEL, VOLUME_LABEL};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::{VolumeCheck, VolumeHelpers, VolumeWorker, WorkerMounts};
use jaco_core::ports::volume_store::{LocalVolume, VolumeStore};
use jaco_core::time::Timestamp;

use super::absent::UNSUPPORTED;
use super::container_runtime::FakeRuntime;
use super::volume_worker::FakeWorker;

const SCRATCH_PREFIX: &str = "jaco-scratch-";

#[async_trait]
impl VolumeStore for FakeRuntime {
    async fn list(&self, cluster: &ClusterId) -> Result<Vec<LocalVolume>, RuntimeError> {
        let volumes = self.reachable_volumes()?.by_name.lock();
        let listed = volumes.iter().filter_map(|(name, volume)| {
            let label = |key: &str| volume.labels.get(key);
            label(CLUSTER_LABEL).filter(|owner| *owner == cluster.as_str())?;
            Some(LocalVolume {
                name: name.clone(),
                deployment: DeploymentName::new(label(DEPLOYMENT_LABEL)?),
                key: label(VOLUME_LABEL)?.clone(),
            })
        });
        Ok(listed.collect())
    }

    async fn unlabelled(&self) -> Result<Vec<String>, RuntimeError> {
        let volumes = self.reachable_volumes()?.by_name.lock();
        let unlabelled = volumes
            .iter()
            .filter(|(_, volume)| volume.labels.is_empty());
        Ok(unlabelled.map(|(name, _)| name.clone()).collect())
    }

    async fn labels(&self, name: &str) -> Result<Option<BTreeMap<String, String>>, RuntimeError> {
        Ok(self
            .reachable_volumes()?
            .with(name, |volume| volume.labels.clone())
            .ok())
    }

    async fn is_empty(&self, volume: &VolumeSpec) -> Result<bool, RuntimeError> {
        let adopts = Granted {
            host: true,
            ..Granted::NONE
        };
        self.reachable_volumes()?.ensure(volume, adopts)?;
        Ok(self.empty_since(&volume.engine_name).await?.is_some())
    }

    async fn empty_since(&self, name: &str) -> Result<Option<Timestamp>, RuntimeError> {
        self.reachable_volumes()?.with(name, |volume| {
            volume.data.is_empty().then_some(volume.modified_at)
        })
    }

    async fn fill(&self, name: &str, mut archive: Box<dyn Archive>) -> Result<(), RuntimeError> {
        while let Some(chunk) = archive.next().await {
            let chunk = chunk.map_err(RuntimeError::Refused)?;
            self.reachable_volumes()?
                .with(name, |volume| volume.data.extend(chunk))?;
        }

        match self.empty_since(name).await? {
            Some(_) => Err(RuntimeError::Refused("the archive is empty".to_owned())),
            None => Ok(()),
        }
    }

    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        let has_worker = self
            .volumes
            .with(name, |volume| Arc::weak_count(&volume.mount) > 0);
        if !self.statuses_on(name)?.is_empty() || has_worker == Ok(true) {
            return Err(RuntimeError::Refused(format!("volume {name} is in use")));
        }

        self.volumes.destroy(name);
        Ok(())
    }

    async fn pause(&self, replica: &ReplicaId, pause: bool) -> Result<(), RuntimeError> {
        self.reachable_volumes()?;
        self.set_paused(replica.as_str(), pause);
        Ok(())
    }

    async fn close_all(&self) -> Result<(), RuntimeError> {
        self.reachable_volumes()?
            .by_name
            .lock()
            .retain(|name, volume| {
                volume.mount = Arc::default();
                !name.starts_with(SCRATCH_PREFIX)
            });
        Ok(())
    }
}

#[async_trait]
impl VolumeHelpers for FakeRuntime {
    async fn worker(&self, mounts: &WorkerMounts) -> Result<Box<dyn VolumeWorker>, RuntimeError> {
        Ok(Box::new(FakeWorker::start(
            self.reachable_volumes()?,
            mounts,
        )?))
    }

    fn scratch(&self, volume: &VolumeSpec) -> VolumeSpec {
        let mut labels = volume.labels.clone();
        labels.remove(CLUSTER_LABEL);
        VolumeSpec {
            engine_name: format!("{SCRATCH_PREFIX}{}", self.next_number()),
            labels,
            ..VolumeSpec::default()
        }
    }

    async fn check(&self, _: &str, _: &VolumeCheck) -> Result<(i64, String), RuntimeError> {
        Err(RuntimeError::Refused(UNSUPPORTED.to_owned()))
    }

    async fn is_in_use(&self, volume: &str) -> Result<bool, RuntimeError> {
        Ok(self
            .statuses_on(volume)?
            .into_iter()
            .any(super::container_runtime::has_process))
    }

    async fn discard(&self, name: &str) -> Result<(), RuntimeError> {
        // A missing volume has no workers.
        let _ = self
            .reachable_volumes()?
            .with(name, |volume| volume.mount = Arc::default());
        self.remove_volume(name).await
    }

    fn uptime(&self) -> Result<Duration, RuntimeError> {
        Ok(Duration::from_secs(86_400))
    }

    async fn derive_volume(
        &self,
        _volume: &str,
        _command: &VolumeCheck,
        _source: &str,
        _source_path: &str,
    ) -> Result<(i64, String), RuntimeError> {
        let reason = "this runtime cannot fill one volume from another";
        Err(RuntimeError::Refused(reason.to_owned()))
    }
}
