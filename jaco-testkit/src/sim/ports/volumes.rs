//! The volumes and workers of a simulated engine, and the store for backups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::error::Error;
use jaco_core::id::{ClusterId, ReplicaId};
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::{
    FileCall, RepositoryFiles, VolumeCheck, VolumeHelpers, VolumeWorker, WorkerMounts,
};
use jaco_core::ports::volume_store::{LocalVolume, VolumeEntries, VolumeStore};
use jaco_core::ports::volume_worker::{JobFailure, JobOutcome, JobRequest};
use jaco_core::ports::{BackupStoreError, RuntimeError};
use jaco_core::time::Timestamp;
use jaco_daemon::ports::{BackupError, BackupMedia};
use tokio::time::sleep;

use super::access::HostAccess;
use crate::fakes::absent::Absent;
use crate::fakes::{FakeArchive, FakeRepositories};
use crate::sim::manifests::STORE_PATH;
use crate::sim::world::host::DurableStep;
use crate::sim::world::process::SimProcess;

#[async_trait]
impl VolumeStore for HostAccess {
    async fn list(&self, cluster: &ClusterId) -> Result<Vec<LocalVolume>, RuntimeError> {
        self.query(self.runtime().list(cluster)).await
    }

    async fn unlabelled(&self) -> Result<Vec<String>, RuntimeError> {
        self.query(self.runtime().unlabelled()).await
    }

    async fn labels(&self, name: &str) -> Result<Option<BTreeMap<String, String>>, RuntimeError> {
        self.query(self.runtime().labels(name)).await
    }

    async fn is_empty(&self, volume: &VolumeSpec) -> Result<bool, RuntimeError> {
        let volume = volume.clone();
        self.change(|this| async move { this.runtime().is_empty(&volume).await })
            .await
    }

    async fn empty_since(&self, name: &str) -> Result<Option<Timestamp>, RuntimeError> {
        self.query(self.runtime().empty_since(name)).await
    }

    async fn fill(&self, name: &str, mut archive: Box<dyn Archive>) -> Result<(), RuntimeError> {
        while let Some(chunk) = archive.next().await {
            self.delay(100..1_500).await;
            let name = name.to_owned();
            let chunk = Box::new(FakeArchive([chunk].into()));
            self.change(|this| async move { this.runtime().fill(&name, chunk).await })
                .await?;
        }
        Ok(())
    }

    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        let name = name.to_owned();
        self.change(|this| async move { this.runtime().remove_volume(&name).await })
            .await
    }

    async fn pause(&self, replica: &ReplicaId, pause: bool) -> Result<(), RuntimeError> {
        // This call has the short timeout of a query.
        self.query(self.runtime().pause(replica, pause)).await
    }

    async fn close_all(&self) -> Result<(), RuntimeError> {
        self.query(self.runtime().close_all()).await
    }

    fn entries(&self) -> Option<&dyn VolumeEntries> {
        Some(self)
    }
}

#[async_trait]
impl VolumeHelpers for HostAccess {
    async fn worker(&self, mounts: &WorkerMounts) -> Result<Box<dyn VolumeWorker>, RuntimeError> {
        let mounts = mounts.clone();
        let inner = self
            .change(|this| async move { this.runtime().worker(&mounts).await })
            .await?;
        Ok(Box::new(SlowWorker {
            access: self.clone(),
            engine: self.host.engine(),
            inner,
        }))
    }

    fn scratch(&self, volume: &VolumeSpec) -> VolumeSpec {
        self.runtime().scratch(volume)
    }

    async fn check(
        &self,
        volume: &str,
        check: &VolumeCheck,
    ) -> Result<(i64, String), RuntimeError> {
        if self.cluster.guest.is_none() {
            return self.query(self.runtime().check(volume, check)).await;
        }

        self.delay(500..2_000).await;
        Ok((0, String::new()))
    }

    async fn derive_volume(
        &self,
        volume: &str,
        _: &VolumeCheck,
        source: &str,
        _: &str,
    ) -> Result<(i64, String), RuntimeError> {
        self.delay(500..2_000).await;
        if let Some(guest) = &self.cluster.guest {
            guest.scrub(&self.host, source, volume);
        }
        Ok((0, String::new()))
    }

    async fn is_in_use(&self, volume: &str) -> Result<bool, RuntimeError> {
        self.query(self.runtime().is_in_use(volume)).await
    }

    async fn discard(&self, volume: &str) -> Result<(), RuntimeError> {
        if self.host.faults.lock().has_busy_volumes && self.runtime().volumes.data(volume).is_some()
        {
            return Err(RuntimeError::Refused(
                "removal is already in progress".to_owned(),
            ));
        }

        let name = volume.to_owned();
        self.change(|this| async move { this.runtime().discard(&name).await })
            .await
    }

    fn uptime(&self) -> Result<Duration, RuntimeError> {
        Ok(self.host.uptime())
    }
}

/// A worker whose jobs take time, and that dies with its engine.
struct SlowWorker {
    access: HostAccess,
    engine: SimProcess,
    inner: Box<dyn VolumeWorker>,
}

#[async_trait]
impl VolumeWorker for SlowWorker {
    async fn perform(
        &mut self,
        request: &JobRequest,
        files: &dyn RepositoryFiles,
    ) -> Result<JobOutcome, JobFailure> {
        self.access.delay(10..250).await;
        self.access.wait_for_disk().await;
        if self.engine.is_dead() || self.access.fails(20) {
            return Err(JobFailure::other("the worker has exited"));
        }

        let outcome = self.inner.perform(request, files).await;
        self.access.host.after(DurableStep::Worker);
        self.access.host.job_ended.notify_waiters();
        outcome
    }

    async fn close(self: Box<Self>) {}
}

impl BackupMedia for HostAccess {
    fn repositories(&self, _: &Destination) -> Result<Arc<dyn RepositoryFiles>, BackupError> {
        Ok(Arc::new(self.clone()))
    }

    fn write(&self, meta: &BackupMeta, state: &ClusterState) -> Result<Box<dyn Archive>, Error> {
        Absent.write(meta, state)
    }
}

/// The store, which all hosts reach even during a partition.
#[async_trait]
impl RepositoryFiles for HostAccess {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        sleep(self.cluster.network.latency()).await;
        let store = FakeRepositories::new(Arc::clone(&self.cluster.checks.store) as _, STORE_PATH);
        store.call(call, data).await
    }
}
